//! `thalweg link create`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::status::LinkStatus;
use thalweg_admin::link::{distribute_login, order};
use thalweg_client::Client;
use thalweg_inspect::link::{CreatedLink, LinkOrder, LinkPlan, LinkSettings, LinkWarning};
use thalweg_model::collect::CollectTree;

use super::settings::{Settings, local_config};
use super::status::{LOCAL_USERS, print_findings, print_section};
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report};

#[derive(Debug, Args)]
#[command(mut_arg("command_config", local_config), mut_arg("topics", |arg| arg.required(true)))]
pub(crate) struct Create {
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Only show what would be copied, and what would not carry over
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Create {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        self.settings.default_to_file();
        self.settings.note_local_file(&self.connection);
        let (settings, login) = (self.settings.for_new_link()?, self.settings.login()?);
        let (client, name) = (self.connection.open().await?, &self.name);
        let creation = LinkOrder::Create {
            name: name.clone(),
            settings,
            login: login.clone(),
            is_dry_run: self.dry_run,
            is_reversed: false,
            source_link: None,
        };
        // Before the link adds its own. The login may not be allowed to list them.
        let local_groups = client.admin().groups().await.unwrap_or_default();
        let CreatedLink { link, mut plan } = order(&client, &creation).await?;
        let taken = local_groups.into_iter().filter(|group| plan.groups.binary_search(&group.group_id).is_ok());
        plan.warnings.extend(taken.map(|group| LinkWarning {
            kind: "offsets".to_owned(),
            subject: group.group_id,
            text: "they are not copied if the group of this name here has been used; neither are its settings and ACLs".to_owned(),
        }));
        if !self.dry_run {
            distribute_login(&client, &link, login).await?;
            wait_for_topics(&client, name, &plan).await;
        }
        self.settings.check_standby(&link)?;
        if self.output.format.is_data() {
            let created = CreationView {
                plan: &plan,
                link: name,
                dry_run: self.dry_run,
                source_cluster_id: &link.source_cluster_id,
                settings: &link.settings,
            };
            print_report(self.output.format, &created)?;
        } else {
            print_plan(&plan)?;
        }
        if plan.topics.is_empty() {
            note(
                "no topic can be copied yet; a pattern must match the whole name, and the login must be allowed to describe it",
            );
        }
        if self.dry_run {
            note("this was a dry run; nothing was changed");
        } else {
            note(&format!(
                "created link {name} from cluster {}; follow it with `thalweg link status {name}`",
                link.source_cluster_id
            ));
        }
        Ok(())
    }
}

#[derive(Serialize)]
struct CreationView<'a> {
    #[serde(flatten)]
    plan: &'a LinkPlan,
    link: &'a str,
    dry_run: bool,
    source_cluster_id: &'a str,
    settings: &'a LinkSettings,
}

/// So that the next command finds them. `link status` explains a topic that stays missing.
pub(super) async fn wait_for_topics(client: &Client, name: &str, plan: &LinkPlan) {
    let deadline = Instant::now() + TOPICS_WAIT;
    while Instant::now() < deadline
        && let Ok(status) = LinkStatus::fetch(client, name, &mut Notes::new()).await
    {
        let linked = status.topics.iter().map(|topic| &topic.stored.name);
        let refused = status.supervisor.warnings.iter().filter(|warning| warning.kind == "topic");
        let settled: BTreeSet<&String> = linked.chain(refused.map(|warning| &warning.subject)).collect_tree();
        if plan.topics.iter().all(|topic| settled.contains(&topic.name)) {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    note(&format!("not all topics are known to exist here yet; `thalweg link status {name}` shows them"));
}

fn print_plan(plan: &LinkPlan) -> Result<(), Failure> {
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "RECORDS"]);
    for topic in &plan.topics {
        let records = topic.record_count.map_or("-".to_owned(), |count| count.to_string());
        table.row(vec![topic.name.clone(), topic.partition_count.to_string(), records]);
    }
    table.print()?;
    let (groups, acls, quotas) = (plan.groups.len(), plan.acl_count, plan.quota_count);
    print_line(&format!("\nAlso copied: the offsets of {groups} group(s), {acls} ACL(s) and {quotas} quota(s)."))?;
    if !plan.schemas.is_empty() {
        print_line(&format!("Schemas: {}.", plan.schemas))?;
    }
    print_section("Group settings", &plan.group_settings)?;
    print_section("ACLs", &plan.acls)?;
    print_section(LOCAL_USERS, &plan.local_users)?;
    print_section("Quotas", &plan.quotas)?;
    print_findings(&plan.missing, &plan.warnings)
}

const TOPICS_WAIT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
