//! The files that `thalweg security init` and `thalweg dev --secure` create.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use thalweg_common::text::shell_word;
use thalweg_node::startup::first_user::ADMIN;
use thalweg_security::authority::{Authority, write_private};
use thalweg_security::subject::Subject;

use super::connection::credentials::{Credentials, read_password_file};
use super::connection::profiles::Profiles;

pub(crate) struct SecurityDir {
    /// Absolute.
    pub path: PathBuf,
}

impl SecurityDir {
    /// Touches no file.
    pub(crate) fn at(path: &Path) -> Result<SecurityDir> {
        Ok(SecurityDir { path: std::path::absolute(path)? })
    }

    /// Creates those of the CA, the password and the certificates that are missing.
    pub(crate) fn create_secrets(&self) -> Result<()> {
        let _lock = self.create_and_lock()?;
        let authority = self.load_or_create_authority()?;
        if !self.has(PASSWORD) {
            self.write(PASSWORD, &uuid::Uuid::new_v4().simple().to_string())?;
        }
        self.issue_own(&authority, |name| !self.has(&format!("{name}.pem")) && !self.has(&format!("{name}.key")))
    }

    /// The properties of every node.
    pub(crate) fn common_properties() -> Vec<(&'static str, String)> {
        vec![
            ("authorizer.enable", "true".to_owned()),
            ("super.users", format!("User:{ADMIN}")),
            ("http.metrics.principals", format!("User:CN={METRICS}")),
        ]
    }

    /// The properties of a node that has this directory.
    pub(crate) fn properties(&self) -> Vec<(&'static str, String)> {
        let mut properties = SecurityDir::common_properties();
        properties.push(("node.tls.dir", self.path.display().to_string()));
        properties.push(("security.bootstrap.password.file", self.file(PASSWORD).display().to_string()));
        properties
    }

    /// The names and contents of files that log in as the administrator.
    pub(crate) fn client_files(&self, brokers: &str) -> Result<[(&'static str, String); 2]> {
        let password = read_password_file(&self.file(PASSWORD)).map_err(|failure| anyhow!("{}", failure.message()))?;
        let ca = self.file("ca.pem");
        let librdkafka = format!(
            "bootstrap.servers={brokers}\nsecurity.protocol=SASL_SSL\nssl.ca.location={}\nsasl.mechanism=SCRAM-SHA-256\n\
             sasl.username={ADMIN}\nsasl.password={password}\n",
            ca.display()
        );
        Ok([("librdkafka.properties", librdkafka), ("java.properties", self.java_properties(brokers, &password))])
    }

    pub(crate) fn java_properties(&self, brokers: &str, password: &str) -> String {
        let ca = java_escaped(&self.file("ca.pem").to_string_lossy());
        let password = java_escaped(&password.replace('\\', r"\\").replace('"', "\\\""));
        format!(
            "bootstrap.servers={brokers}\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={ca}\n\
             sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{ADMIN}\" password=\"{password}\";\n"
        )
    }

    /// Creates or replaces the administrator's profile.
    pub(crate) fn save_profile(&self, name: &str, brokers: &str, is_current: bool) -> Result<()> {
        Profiles::save(name, brokers, self.credentials(), is_current)
            .map_err(|failure| anyhow!("{}", failure.message()))
    }

    /// The administrator's credentials as flags, each after a space.
    pub(crate) fn flags(&self) -> String {
        self.credentials().flags()
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// A file's path for a shell.
    pub(crate) fn word(&self, name: &str) -> String {
        shell_word(&self.file(name).to_string_lossy())
    }

    /// A dangling link counts too.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.file(name).symlink_metadata().is_ok()
    }

    /// Atomically, with mode 0600.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<()> {
        write_private(&self.file(name), text).with_context(|| format!("cannot write {}", self.file(name).display()))
    }

    pub(crate) fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.file(name)).with_context(|| format!("cannot read {}", self.file(name).display()))
    }

    /// Without the lock, two commands could pair one's key with the other's certificate.
    pub(crate) fn create_and_lock(&self) -> Result<File> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.path);
        let locked = created.and_then(|()| File::open(&self.path)).and_then(|file| file.lock().map(|()| file));
        locked.with_context(|| format!("cannot create the directory {}", self.path.display()))
    }

    pub(crate) fn authority(&self) -> Result<Authority> {
        if !self.has("ca.key") {
            bail!(
                "there is no ca.key in {}; give the directory of `thalweg security init` with --dir",
                self.path.display()
            );
        }
        Ok(Authority::load(&self.path)?)
    }

    pub(crate) fn load_or_create_authority(&self) -> Result<Authority> {
        if self.has("ca.pem") && self.has("ca.key") {
            return self.authority();
        }
        if let Some(name) = ["ca.pem", "ca.key", "admin.pem"].into_iter().find(|name| self.has(name)) {
            bail!(
                "{} has {name}, but not both ca.pem and ca.key; add the CA's files, or use an empty directory",
                self.path.display()
            );
        }
        // Verifiers find a CA by its name, so the two CAs of a rotation need different ones.
        let authority = Authority::generate(&format!("Thalweg CA {:08x}", rand::random::<u32>()))?;
        self.write("ca.key", authority.key_pem().expose())?;
        self.write("ca.pem", &authority.certificate_pem())?;
        Ok(authority)
    }

    /// Issues the certificates of the administrator and the metrics scraper.
    pub(crate) fn issue_own(&self, authority: &Authority, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        if is_wanted(ADMIN) {
            let issued = authority.issue(&Subject::admin(ADMIN), &[], DAY * LIFETIME_DAYS)?;
            self.write("admin.key", issued.key_pem.expose())?;
            self.write("admin.pem", &issued.certificate_pem)?;
        }
        if is_wanted(METRICS) {
            let issued = authority.issue(&Subject::client(METRICS), &[], DAY * LIFETIME_DAYS)?;
            self.write("metrics.pem", &(issued.certificate_pem + issued.key_pem.expose()))?;
        }
        Ok(())
    }

    fn credentials(&self) -> Credentials {
        Credentials::of_admin(ADMIN, &self.path)
    }
}

/// Java reads a properties file as Latin-1.
fn java_escaped(text: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escape).collect()
}

pub(crate) const DAY: Duration = Duration::from_secs(86_400);
pub(crate) const LIFETIME_DAYS: u32 = 365;
pub(crate) const PASSWORD: &str = "admin.password";
const METRICS: &str = "metrics";
