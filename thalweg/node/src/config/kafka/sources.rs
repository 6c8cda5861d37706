//! Decides which of Kafka's variables and files a node applies.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail, ensure};
use thalweg_broker::config::jaas;
use thalweg_storage::checkpoint;
use thalweg_world::disk::{RealDisk, create_dir_durable};
use thalweg_world::fs;

use super::image::{Image, MountedFile};
use super::secrets::{self, Outcome};
use super::security::{self, DroppedSetting};
use super::{ConfigFile, FromKafka, Import, Settings, Variables};
use crate::node::config::{NodeConfig, Overrides};

/// Everything that may configure the node.
pub(super) struct Sources {
    pub file: ConfigFile,
    variables: Variables,
    pub image: Option<Image>,
    /// At most one is applied.
    mounted_files: Vec<MountedFile>,
    /// Data directories on the volumes that the user mounted. Empty if the node was given its own.
    pub volumes: Vec<PathBuf>,
    /// The data directory, if it has a node's files.
    pub existing_dir: Option<PathBuf>,
    pub choices: Choices,
    secrets: Outcome,
}

/// A node keeps the choices of its first start, each as a file in its data directory. Otherwise an upgrade could apply settings
/// that were ignored before, or one added flag could drop all of them.
#[derive(Clone, Debug, Default)]
pub(super) struct Choices {
    pub uses_variables: bool,
    pub mounted_file: Option<PathBuf>,
    pub advertises_localhost: bool,
    /// The node takes users from a JAAS file, and follows the defaults of Bitnami's image for logins.
    pub reads_logins: bool,
    /// The node has never been ready, so it is still new: its next start chooses again, and may be refused.
    pub is_first_start: bool,
}

impl Sources {
    /// `explicit` is without the image's defaults, and `config` has them.
    pub(super) fn find(
        file: ConfigFile,
        environment: &BTreeMap<String, String>,
        explicit: &Overrides,
        config: &NodeConfig,
        has_default_dir: bool,
    ) -> Sources {
        let (variables, image) = (Variables::of(environment), Image::of(environment));
        let may_read_files = explicit.kafka_env != Some(false);
        let mounted_files = image.as_ref().filter(|_| may_read_files).map(Image::config_files).unwrap_or_default();

        let of_file = match &file {
            ConfigFile::Kafka(settings) => settings.data_dir(),
            ConfigFile::None => mounted_files.first().and_then(|file| file.settings.as_ref().ok()?.data_dir()),
            ConfigFile::Toml => None,
        };
        let named: Vec<PathBuf> = of_file.into_iter().chain(variables.settings.data_dir()).collect();
        let volumes = image.as_ref().filter(|_| has_default_dir).map(|image| image.volumes(named.clone()));
        let volumes = volumes.unwrap_or_default();
        let existing_dir = match explicit.data_dir.as_ref().unwrap_or(&config.data_dir) {
            dir if holds_node(dir) => Some(dir),
            _ if explicit.data_dir.is_some() => None,
            // A directory of Kafka's may have a folder `logs` for its own log files.
            _ => named.iter().chain(&volumes).find(|dir| OWN_FILES.iter().any(|name| dir.join(name).exists())),
        };
        let existing_dir = existing_dir.cloned();

        let (choices, secrets) = Default::default();
        let mut sources = Sources { file, variables, image, mounted_files, volumes, existing_dir, choices, secrets };
        sources.choices = sources.choose(explicit, environment.contains_key("KUBERNETES_SERVICE_HOST"));
        sources
    }

    fn choose(&self, explicit: &Overrides, is_in_kubernetes: bool) -> Choices {
        let is_toml = matches!(self.file, ConfigFile::Toml);
        let stored = self.existing_dir.as_deref().map(Choices::load);
        let mut choices = stored.unwrap_or(Choices { is_first_start: true, ..Choices::default() });
        if choices.is_first_start {
            let is_unconfigured = !is_toml && !explicit.describe_a_node();
            let is_in_image = self.image.is_some();
            let may_use_file = matches!(self.file, ConfigFile::None) && explicit.kafka_env.unwrap_or(is_unconfigured);
            let file = self.mounted_files.first().filter(|_| may_use_file);
            let are_meant = match file {
                Some(file) => !file.replaces_variables,
                None => self.variables.settings.describe_a_node() || (is_in_image && !self.variables.names.is_empty()),
            };
            choices.uses_variables = is_unconfigured && are_meant;
            // The file of a failed start is still required.
            choices.mounted_file = choices.mounted_file.or(file.map(|file| file.path.clone()));
            choices.advertises_localhost = is_unconfigured && is_in_image && !is_in_kubernetes;
            choices.reads_logins =
                choices.uses_variables || choices.mounted_file.is_some() || matches!(self.file, ConfigFile::Kafka(_));
        }

        choices.uses_variables = explicit.kafka_env.unwrap_or(choices.uses_variables && !is_toml);
        choices.reads_logins = explicit.kafka_env.unwrap_or(choices.reads_logins && !is_toml);
        choices.mounted_file.take_if(|_| explicit.kafka_env == Some(false));
        choices
    }

    fn applied_file(&self) -> Option<&MountedFile> {
        let path = self.choices.mounted_file.as_ref().filter(|_| matches!(self.file, ConfigFile::None))?;
        self.mounted_files.iter().find(|file| file.path == *path)
    }

    /// The file's settings, under the variables.
    pub(super) fn settings(&self) -> Result<Settings> {
        let mut settings = match (&self.file, self.applied_file()) {
            (ConfigFile::Kafka(settings), _) => settings.clone(),
            (_, Some(MountedFile { path, settings, .. })) => {
                let settings = settings.as_ref().map_err(|error| unreadable(path, error))?;
                ensure!(!settings.0.is_empty(), "{} has no settings; restore the file, or remove it", path.display());
                settings.clone()
            }
            (ConfigFile::None, None) => {
                // The file may have been all that secured the node, and no variable shows that it replaces the file.
                if let Some((path, dir)) = self.choices.mounted_file.as_ref().zip(self.existing_dir.as_ref()) {
                    bail!(
                        "this node was configured by {}, which is gone; mount it again. To do without it, move its \
                         settings to KAFKA_* variables, set THALWEG_KAFKA_ENV=true and delete {}",
                        path.display(),
                        dir.join(MOUNTED_FILE).display()
                    );
                }
                Settings::default()
            }
            (ConfigFile::Toml, None) => Settings::default(),
        };
        if self.choices.uses_variables {
            settings.0.extend(self.variables.settings.0.clone());

            // Files for Bitnami's image 3.4 rely on this default.
            let is_bitnami = self.variables.names.iter().any(|name| name == "KAFKA_CFG_LISTENERS");
            if is_bitnami && settings.list("listeners").any(|one| one.starts_with("CONTROLLER://")) {
                settings.0.entry("controller.listener.names".to_owned()).or_insert_with(|| "CONTROLLER".to_owned());
            }
        }
        Ok(settings)
    }

    /// Adds the stores, passwords and users that Kafka's images find outside of the properties.
    pub(super) fn apply_secrets(
        &mut self,
        settings: &mut Settings,
        environment: &BTreeMap<String, String>,
    ) -> Result<()> {
        if !settings.0.is_empty() {
            self.secrets = secrets::apply(settings, environment, self.image.as_ref(), &self.choices)?;
            self.variables.mark_known(&self.secrets.known_variables);
        }
        Ok(())
    }

    /// Describes what is applied and what is not. `applied` is the result of [`Sources::settings`].
    pub(super) fn report(
        &self,
        applied: &Settings,
        environment: &BTreeMap<String, String>,
        explicit: &Overrides,
        from_kafka: &mut FromKafka,
    ) -> Import {
        let variables = &self.variables;
        let mut import = Import {
            choices: self.choices.clone(),
            is_in_image: self.image.is_some(),
            has_settings: !applied.0.is_empty(),
            ..Import::default()
        };
        let mut problems = Vec::new();
        import.sources.extend(self.applied_file().map(|file| file.path.display().to_string()));
        if self.choices.uses_variables {
            import.sources.push("KAFKA_* variables".to_owned());
            import.not_needed.clone_from(&variables.not_needed);
            from_kafka.topics.clone_from(&variables.topics);
            problems.clone_from(&variables.problems);
            if !variables.unknown.is_empty() {
                import.warnings.push(format!("ignoring unknown variables: {}", variables.unknown.join(", ")));
            }
        } else if !variables.names.is_empty() && explicit.kafka_env.is_none() {
            import.warnings.push(format!(
                "ignoring {}: this node is not configured through KAFKA_* variables; set THALWEG_KAFKA_ENV=true to \
                 apply them, or false to hide this warning",
                variables.names.join(", ")
            ));
        }
        if let Some(path) = &self.secrets.jaas_file {
            import.sources.push(path.display().to_string());
            import
                .not_needed
                .retain(|name| environment.get(name).is_none_or(|value| jaas::files_in(value).next().is_none()));
        }
        import.not_needed.extend(self.secrets.not_needed.iter().cloned());
        import.warnings.extend(self.secrets.warnings.iter().cloned());
        for file in self.ignored_files() {
            let path = file.path.display();
            import.warnings.push(format!("ignoring {path}; set THALWEG_CONFIG={path} to apply it"));
        }

        if explicit.kafka_env != Some(false) {
            from_kafka.dropped_security = self.dropped_security(applied, environment);
            if self.image.is_some() {
                from_kafka.dropped_security.extend(security::in_replaced_listeners(applied, &explicit.listen));
            }
        }
        let dropped = from_kafka.dropped_security.iter();
        problems.extend(dropped.map(|dropped| format!("{}; {}", dropped.problem, dropped.remedy)));
        if self.choices.is_first_start { &mut import.refusals } else { &mut import.warnings }.extend(problems);
        import
    }

    /// Without the one that `--config` names.
    fn ignored_files(&self) -> impl Iterator<Item = &MountedFile> {
        let is_named = |file: &MountedFile| matches!((&self.file, &file.settings), (ConfigFile::Kafka(named), Ok(mounted)) if named.0 == mounted.0);
        let applied = self.applied_file().map(|file| &file.path);
        self.mounted_files.iter().filter(move |file| Some(&file.path) != applied && !is_named(file))
    }

    fn dropped_security(&self, applied: &Settings, environment: &BTreeMap<String, String>) -> Vec<DroppedSetting> {
        let mut findings: Vec<_> = self.ignored_files().filter_map(|file| security::in_file(file, applied)).collect();

        // Elsewhere, such variables may be meant for the clients on the same machine.
        let are_for_this_node = !applied.0.is_empty()
            || self.variables.settings.describe_a_node()
            || (self.image.is_some() && !matches!(self.file, ConfigFile::Toml));
        if are_for_this_node {
            findings.extend(security::in_variables(&self.variables, self.choices.uses_variables, applied));
            if self.choices.uses_variables && !self.secrets.has_client_auth {
                findings.extend(security::in_bitnami_defaults(&self.variables, applied));
            }
            let (image, jaas_file) = (self.image.as_ref(), self.secrets.jaas_file.as_deref());
            findings.extend(secrets::unapplied_files(environment, image, jaas_file, self.choices.reads_logins));
            findings.extend(self.secrets.dropped.iter().cloned());
        }
        findings
    }
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> anyhow::Error {
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied => "; make it readable, or set the service's `user:` to its owner",
        _ => "",
    };
    anyhow!("cannot read {}: {error}{remedy}", path.display())
}

pub(super) fn holds_node(data_dir: &Path) -> bool {
    !data_dir.as_os_str().is_empty() && ["coordinator", "logs"].iter().any(|name| data_dir.join(name).exists())
}

/// To be called before a restore fills `data_dir`. If that has no node yet, the next start counts as the first.
pub fn mark_if_new(data_dir: &Path) -> io::Result<()> {
    if holds_node(data_dir) {
        return Ok(());
    }
    Choices { is_first_start: true, ..Choices::default() }.store(data_dir)
}

impl Choices {
    fn load(data_dir: &Path) -> Choices {
        let has = |name: &str| fs::metadata(&data_dir.join(name)).is_ok();
        // No file has the empty path, so a marker that cannot be read stops the node.
        let path = || fs::read_to_string(&data_dir.join(MOUNTED_FILE)).unwrap_or_default();
        Choices {
            uses_variables: has(VARIABLES),
            mounted_file: has(MOUNTED_FILE).then(|| PathBuf::from(path())),
            advertises_localhost: has(LOCALHOST),
            reads_logins: has(LOGINS),
            is_first_start: has(FIRST_START),
        }
    }

    pub(super) fn store(&self, data_dir: &Path) -> io::Result<()> {
        let path = self.mounted_file.as_ref().map(|path| path.display().to_string());
        let markers = [
            (FIRST_START, self.is_first_start.then_some(FIRST_START_TEXT)),
            (VARIABLES, self.uses_variables.then_some(VARIABLES_TEXT)),
            (MOUNTED_FILE, path.as_deref()),
            (LOCALHOST, self.advertises_localhost.then_some(LOCALHOST_TEXT)),
            (LOGINS, self.reads_logins.then_some(LOGINS_TEXT)),
        ];
        for (name, text) in markers {
            let marker = data_dir.join(name);
            let exists = fs::metadata(&marker).is_ok();
            match text {
                // An interrupted first start may have recorded another path.
                Some(text)
                    if !exists
                        || (name == MOUNTED_FILE && Choices::load(data_dir).mounted_file != self.mounted_file) =>
                {
                    create_dir_durable(data_dir)?;
                    checkpoint::replace(&RealDisk, &marker, text.as_bytes())?;
                }
                None if exists => fs::remove_file(&marker)?,
                Some(_) | None => {}
            }
        }
        Ok(())
    }
}

const OWN_FILES: [&str; 2] = ["coordinator", "logs/thalweg.properties"];

const FIRST_START: &str = "first-start";
const FIRST_START_TEXT: &str = "This node has not been ready yet.\n";
const VARIABLES: &str = "kafka-variables";
const VARIABLES_TEXT: &str = "This node reads KAFKA_* variables. Set THALWEG_KAFKA_ENV=false to stop that.\n";
/// Holds the file's path.
const MOUNTED_FILE: &str = "kafka-file";
const LOCALHOST: &str = "advertise-localhost";
const LOCALHOST_TEXT: &str =
    "This node advertises localhost to its container's host. THALWEG_ADVERTISED overrides that.\n";
const LOGINS: &str = "kafka-logins";
const LOGINS_TEXT: &str = "This node reads Kafka's JAAS file. Set THALWEG_KAFKA_ENV=false to stop that.\n";
