//! `kafka-configs`: its flags, and the entities and changes that they name.

mod clients;
mod resources;

use std::path::PathBuf;

use clap::{ArgAction, ArgGroup, ArgMatches, Args, ValueEnum};
use thalweg_admin::configs::setting;
use thalweg_admin::failure::Failure;
use thalweg_client::admin::ConfigChange;
use thalweg_client::admin::quota::EntityName;
use thalweg_common::text_file;

use super::print_line;
use super::target::Target;

/// Describes or changes the settings of topics, brokers, groups, users and clients
#[derive(Args)]
#[command(group(ArgGroup::new("action").required(true)), group(ArgGroup::new("changes").multiple(true)))]
pub(super) struct Configs {
    #[command(flatten)]
    target: Target,
    #[arg(long, group = "action", conflicts_with = "changes")]
    describe: bool,
    #[arg(long, group = "action", requires = "changes")]
    alter: bool,
    /// Describe the defaults too
    #[arg(long, conflicts_with = "alter")]
    all: bool,
    /// Such as a=1,b=[x,y]
    #[arg(long, group = "changes", value_name = "KEY=VALUE")]
    add_config: Option<String>,
    #[arg(long, group = "changes", value_name = "FILE", conflicts_with = "add_config")]
    add_config_file: Option<PathBuf>,
    #[arg(long, group = "changes", value_name = "KEYS", value_delimiter = ',')]
    delete_config: Vec<String>,
    #[arg(long, value_name = "TYPE", conflicts_with = "Shortcuts")]
    entity_type: Vec<Kind>,
    #[arg(long, value_name = "NAME", conflicts_with = "Shortcuts")]
    entity_name: Vec<String>,
    /// The default of all brokers, users or clients, in place of a name
    #[arg(long, action = ArgAction::Append, num_args = 0, default_missing_value = "true", conflicts_with = "Shortcuts")]
    entity_default: Vec<bool>,
    #[command(flatten)]
    shortcuts: Shortcuts,
}

// Each stands for a type and a name.
#[derive(Args)]
struct Shortcuts {
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    #[arg(long, value_name = "ID")]
    group: Option<String>,
    #[arg(long, value_name = "ID")]
    broker: Option<String>,
    #[arg(long, conflicts_with = "broker")]
    broker_defaults: bool,
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    #[arg(long, conflicts_with = "client")]
    client_defaults: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    Topics,
    Brokers,
    Groups,
    Users,
    Clients,
}

/// Without a name, it stands for all of its kind.
type Entity = (Kind, Option<EntityName>);

impl Configs {
    /// `matches` has the order of the flags, which pairs names with types.
    pub(super) async fn run(self, matches: &ArgMatches) -> Result<(), Failure> {
        let (entities, changes) = (self.entities(matches)?, self.changes()?);
        if self.alter && entities.iter().any(|(_, name)| name.is_none()) {
            return Err(Failure::usage("--alter needs --entity-name or --entity-default for each --entity-type"));
        }
        let client = self.target.connect().await?;

        let (kind, name) = &entities[0];
        match (kind, self.alter) {
            (Kind::Users | Kind::Clients, false) => return clients::describe(&client.admin(), &entities).await,
            (Kind::Users | Kind::Clients, true) => clients::alter(&client.admin(), &entities, &changes).await?,
            (Kind::Topics | Kind::Brokers | Kind::Groups, false) => {
                return resources::describe(&client, &entities[0], self.all).await;
            }
            (Kind::Topics | Kind::Brokers | Kind::Groups, true) => {
                resources::alter(&client, &entities[0], &changes).await?
            }
        }
        print_line(&match name.as_ref().and_then(EntityName::name) {
            Some(name) => format!("Completed updating config for {} {name}.", kind.noun()),
            None => format!("Completed updating default config for {}s in the cluster.", kind.noun()),
        })
    }

    /// One entity, or a user and a client.
    fn entities(&self, matches: &ArgMatches) -> Result<Vec<Entity>, Failure> {
        let positions = |id| matches.indices_of(id).into_iter().flatten();
        let mut names =
            Vec::from_iter(positions("entity_name").zip(self.entity_name.iter().cloned().map(EntityName::Named)));
        names.extend(positions("entity_default").zip(self.entity_default.iter().map(|_| EntityName::Default)));
        names.sort();
        if names.len() > self.entity_type.len() {
            return Err(Failure::usage("each --entity-name and --entity-default needs an --entity-type"));
        }

        let mut names = names.into_iter().map(|(_, name)| name);
        let mut entities = Vec::from_iter(self.entity_type.iter().map(|kind| (*kind, names.next())));
        entities.extend(self.shortcuts.entities());
        if entities.iter().any(|(_, name)| name.as_ref().and_then(EntityName::name) == Some("")) {
            return Err(Failure::usage("the entity's name is empty; for the default, use --entity-default"));
        }
        match entities[..] {
            [_] | [(Kind::Users, _), (Kind::Clients, _)] | [(Kind::Clients, _), (Kind::Users, _)] => Ok(entities),
            _ => Err(Failure::usage("give one --entity-type, or both users and clients")),
        }
    }

    fn changes(&self) -> Result<Vec<ConfigChange>, Failure> {
        let mut pairs = Vec::from_iter(self.add_config.as_deref().into_iter().flat_map(split_outside_brackets));
        if let Some(path) = &self.add_config_file {
            let file = text_file::read_properties(path)
                .map_err(|error| Failure::from(error).at(&path.display().to_string()))?;
            pairs.extend(file.iter().map(|(key, value)| format!("{key}={value}")));
        }

        let mut changes = Vec::new();
        for pair in pairs {
            let (key, value) =
                setting(&pair).map_err(|cause| Failure::usage(format!("{cause}; write a list as KEY=[a,b]")))?;
            changes.push(ConfigChange::Set(key, value));
        }
        changes.extend(self.delete_config.iter().map(|key| ConfigChange::Delete(key.trim().to_owned())));
        Ok(changes)
    }
}

impl Shortcuts {
    fn entities(&self) -> impl Iterator<Item = Entity> {
        let all = [
            (Kind::Topics, &self.topic, false),
            (Kind::Groups, &self.group, false),
            (Kind::Brokers, &self.broker, self.broker_defaults),
            (Kind::Clients, &self.client, self.client_defaults),
            (Kind::Users, &self.user, self.user_defaults),
        ];
        let named =
            all.map(|(kind, name, is_default)| (kind, thalweg_admin::quota::entity_name(name.clone(), is_default)));
        named.into_iter().filter(|(_, name)| name.is_some())
    }
}

impl Kind {
    fn noun(self) -> &'static str {
        match self {
            Kind::Topics => "topic",
            Kind::Brokers => "broker",
            Kind::Groups => "group",
            Kind::Users => "user",
            Kind::Clients => "client",
        }
    }
}

/// `a = 1, b=[x,y]` has the pairs `a=1` and `b=[x,y]`.
fn split_outside_brackets(text: &str) -> Vec<String> {
    let mut is_inside = false;
    let pairs = text.split(|character| {
        is_inside = character == '[' || (is_inside && character != ']');
        character == ',' && !is_inside
    });
    let trimmed = |pair: &str| Vec::from_iter(pair.splitn(2, '=').map(str::trim)).join("=");
    pairs.filter(|pair| !pair.is_empty()).map(trimmed).collect()
}
