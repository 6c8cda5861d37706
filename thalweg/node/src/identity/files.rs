//! The files of a node's identity, and the choice of the certificate to use.

use std::fs::Permissions;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use thalweg_node_tls::Keys;
use thalweg_security::authority::{Authority, CA_CERTIFICATE, CA_KEY, write_private};
use thalweg_security::certified::{Certified, Trust};
use thalweg_security::subject::{Claims, Subject, now};
use thalweg_security::tls::Identity;
use thalweg_world::disk::create_dir_durable;
use thalweg_world::fs;
use tracing::warn;

use crate::node::config::NodeConfig;
use crate::node::config::node_tls::{self, CURRENT, may_exist};

pub struct Files {
    /// `node.tls.dir`, which the operator writes. The same as `own` by default.
    pub provided: PathBuf,
    /// The node writes only here.
    own: PathBuf,
}

/// The certificate that this node needs.
#[derive(Clone)]
pub(super) struct Wanted {
    pub subject: Subject,
    pub hosts: Vec<String>,
    pub lifetime: Duration,
}

impl Files {
    /// # Errors
    /// A property is not valid.
    pub fn of(config: &NodeConfig) -> Result<Files> {
        let (provided, own) = node_tls::dirs(config, &config.parsed_properties()?);
        Ok(Files { provided, own })
    }

    /// Whether the node has a CA certificate or had one. A lost file or a forgotten flag must not open its ports.
    pub fn has_ca(&self) -> bool {
        node_tls::has_ca(&self.provided, &self.own)
    }

    /// Stores what a join returned.
    ///
    /// # Errors
    /// The disk's.
    pub fn save_enrollment(&self, ca_pem: &str, certified: &Certified) -> Result<()> {
        self.save(CA_CERTIFICATE, ca_pem)?;
        self.save_current(certified)
    }

    pub(super) fn save_current(&self, certified: &Certified) -> Result<()> {
        self.save(CURRENT, certified.to_pem().expose())
    }

    /// Writes nothing if the file has this text.
    pub(super) fn save(&self, name: &str, text: &str) -> Result<()> {
        let path = self.own.join(name);
        if fs::read(&path).is_ok_and(|stored| stored == text.as_bytes()) {
            return Ok(());
        }
        let write = || {
            if !fs::is_dir(&self.own) {
                create_dir_durable(&self.own)?;
                fs::set_permissions(&self.own, Permissions::from_mode(0o700))?;
            }
            write_private(&path, text)
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }

    /// The certificate that was last in use, unless its file is missing or damaged.
    pub(super) fn current(&self) -> Option<Certified> {
        Certified::load(&pair(&self.own, "current")?).ok()
    }

    pub(super) fn broker_id(&self) -> Result<Option<i32>> {
        Ok(self.given()?.into_iter().chain(self.current()).find_map(|certified| certified.claims.subject.broker()))
    }

    /// Changes when a file that [`Files::load`] reads is written or replaced.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let provided = [CA_CERTIFICATE, CA_KEY, "node.pem", "node.key"].map(|name| self.provided.join(name));
        for path in provided.iter().chain([&self.own.join(CA_KEY)]) {
            fs::metadata(path)
                .ok()
                .map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
                .hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Chooses between `node.pem` and `current`. With the CA key, also renews the choice when that is due.
    pub(super) fn load(&self, wanted: &Wanted, current: Option<Certified>, warns: bool) -> Result<Keys> {
        let trust = Trust::load(&self.provided.join(CA_CERTIFICATE)).context(
            "node authentication needs the cluster's CA; set node.tls.dir to its directory, or node.authentication=off",
        )?;
        let authority = self.authority(&trust, warns)?;
        let trust = authority.as_ref().map_or(trust, |authority| authority.trust().clone());
        let given = self.given()?;
        let prefers_given = given.as_ref().zip(current.as_ref()).is_some_and(|(a, b)| replaces(&a.claims, &b.claims));
        let candidates = if prefers_given { [given, current] } else { [current, given] };
        let mut candidates = candidates.iter().flatten();
        let problem = candidates.clone().next().and_then(|first| wanted.check(&trust, first).err());
        let valid = candidates.clone().find(|certified| wanted.check(&trust, certified).is_ok());
        let certified = match (valid, &authority) {
            (Some(valid), _) if authority.is_none() || !wanted.is_due(&trust, valid) => valid.clone(),
            (_, Some(authority)) => {
                let previous = valid.or_else(|| candidates.find(|certified| wanted.has_roles(certified)));
                let subject = previous.map_or(&wanted.subject, |previous| &previous.claims.subject);
                authority.issue(subject, &wanted.hosts, wanted.lifetime)?.certified()?
            }
            (_, None) => {
                let problem = problem.unwrap_or_else(|| anyhow!("it has neither a certificate nor ca.key"));
                bail!("this node cannot prove its identity: {problem}. {}", self.remedy(wanted));
            }
        };
        if warns {
            self.warn_if_exposed();
            if let Some(cause) = problem.filter(|_| prefers_given) {
                warn!(%cause, dir = %self.provided.display(), "node.pem is not used");
            }
        }
        Ok(Keys::new(trust, certified, authority.map(Arc::new)))
    }

    /// `node.pem`, if it should have replaced the certificate `in_use` and was not valid.
    pub(super) fn unused_given(&self, in_use: &Certified) -> Option<PathBuf> {
        let given = self.given().ok()??;
        let is_unused = replaces(&given.claims, &in_use.claims) && given.key.cert.first() != in_use.key.cert.first();
        is_unused.then(|| self.provided.join("node.pem"))
    }

    pub(super) fn remedy(&self, wanted: &Wanted) -> String {
        let broker = wanted.subject.broker().map(|id| format!(" --broker-id {id}")).unwrap_or_default();
        let coordinator = wanted.subject.coordinator().map(|id| format!(" --coordinator-id {id}")).unwrap_or_default();
        format!(
            "Run `thalweg security issue --dir CA_DIR{broker}{coordinator} --out new` where the CA key is, and copy the \
             files in new/ to {}",
            self.provided.display()
        )
    }

    fn given(&self) -> Result<Option<Certified>> {
        Ok(pair(&self.provided, "node").as_ref().map(Certified::load).transpose()?)
    }

    fn authority(&self, trust: &Trust, warns: bool) -> Result<Option<Authority>> {
        let dirs = [&self.provided, &self.own];
        let Some(dir) = dirs.into_iter().find(|dir| may_exist(&dir.join(CA_KEY))) else { return Ok(None) };
        match Authority::with_key_file(trust.clone(), &dir.join(CA_KEY)) {
            Ok(authority) => Ok(Some(authority)),
            // A fetched key is outdated after a change of CA, and is fetched again.
            Err(cause) if *dir == self.own => {
                if warns {
                    warn!(%cause, "the CA key is not used");
                }
                Ok(None)
            }
            Err(cause) => Err(cause.into()),
        }
    }

    fn warn_if_exposed(&self) {
        for path in [CA_KEY, "node.key"].map(|name| self.provided.join(name)) {
            if fs::metadata(&path).is_ok_and(|file| file.mode() & 0o007 != 0) {
                warn!(path = %path.display(), "all users of this machine have access to the private key; chmod 600 it");
            }
        }
    }
}

impl Wanted {
    /// Whether other nodes accept `certified` for this node.
    pub(super) fn check(&self, trust: &Trust, certified: &Certified) -> Result<()> {
        if !self.has_roles(certified) {
            bail!("the certificate is for {}, and this node is {}", certified.claims.subject, self.subject);
        }
        Ok(trust.verify(certified)?)
    }

    /// Whether a third of its lifetime has passed, it lacks a host, or its CA no longer issues.
    pub(super) fn is_due(&self, trust: &Trust, certified: &Certified) -> bool {
        certified.claims.after_thirds(1) <= now()
            || self.hosts.iter().any(|host| !certified.claims.hosts.contains(host))
            || trust.issuer_only().verify(certified).is_err()
    }

    fn has_roles(&self, certified: &Certified) -> bool {
        self.subject.roles.iter().all(|role| certified.claims.subject.roles.contains(role))
    }
}

/// `NAME.pem` with `NAME.key`, or with the key in the same file.
pub(super) fn pair(dir: &Path, name: &str) -> Option<Identity> {
    let (certificate, key) = (dir.join(format!("{name}.pem")), dir.join(format!("{name}.key")));
    let key = if may_exist(&key) { key } else { certificate.clone() };
    may_exist(&certificate).then_some(Identity { certificate, key })
}

/// False if `current` is a renewal of `given`, which has the same time of enrollment.
fn replaces(given: &Claims, current: &Claims) -> bool {
    given.subject.enrolled_at_ms != current.subject.enrolled_at_ms || !current.has_enrollment
}
