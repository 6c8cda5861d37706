//! `thalweg link reverse`: makes an old primary the standby of the cluster that took over. See docs/reference/links.md.

mod comparison;
mod configs;
mod fetches;
mod files;
mod history;
mod logs;
mod report;
mod steps;
mod survey;

use std::path::{Path, PathBuf};

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::{distribute_login, order};
use thalweg_client::{Client, ClientConfig};
use thalweg_inspect::link::{CreatedLink, LinkChanges, LinkOrder, LinkPlan, LinkSettings, LinkSummary};

use self::files::Folder;
use self::logs::Site;
use self::report::Report;
use self::steps::Failback;
use self::survey::Survey;
use super::create::wait_for_topics;
use super::settings::{Settings, local_config};
use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note};

#[derive(Debug, Args)]
#[command(mut_arg("command_config", local_config))]
pub(crate) struct Reverse {
    /// This cluster's link from the other one; a new link also needs --from and --topics
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Write the records that only this cluster has into this directory, before they are removed
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    set_aside: Option<PathBuf>,
    /// Only show what would be kept and set aside
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Also take topics that no link of the source has promoted from this cluster, and remove ACLs or quotas
    /// that it may never have copied
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Reverse {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        self.settings.default_to_file();
        let (name, login, local) = (&self.name, self.settings.login()?, self.connection.open().await?);
        let links = survey::links(&local, &local.fetch_brokers().await?).await?;
        let existing = links.into_iter().map(|status| status.link).find(|link| link.name == *name);
        let base = existing.as_ref().map_or_else(|| self.settings.for_new_link(), |link| Ok(link.settings.clone()))?;
        let settings = self.settings.over(LinkSettings { is_standby: true, ..base })?;

        let source =
            Client::connect_secure(ClientConfig::new(&settings.bootstrap.join(",")), self.settings.security()?);
        let source = source.await.map_err(|error| Failure::from(error).at("this command must reach the source"))?;
        let source_cluster_id = match &existing {
            Some(link) => link.source_cluster_id.clone(),
            None => source.metadata().cluster_id.clone().unwrap_or_default(),
        };
        let mut link = LinkSummary { name: name.clone(), source_cluster_id, settings, ..LinkSummary::default() };
        let survey = Survey::take(&local, &source, &link).await?;

        let creation = |is_dry_run| LinkOrder::Create {
            name: name.clone(),
            settings: link.settings.clone(),
            login: login.clone(),
            is_dry_run,
            is_reversed: true,
            source_link: survey.source_link.clone(),
        };
        let (dry_run, creation) = (creation(true), creation(false));
        let plan = match existing.is_some() && !survey.has_work() {
            true => LinkPlan::default(),
            false => plan(&local, &dry_run, &link).await?,
        };
        if !self.force {
            survey.check_successor()?;
        }
        survey.check_trims(&link.settings)?;
        if !survey.has_work() && survey.done.is_empty() && existing.as_ref().is_none_or(|link| !link.is_reversing) {
            return Err(Failure::not_found(
                "no topic that both clusters have matches --topics; see `thalweg link create`",
            ));
        }
        let mut report = Report {
            link: name.clone(),
            source_cluster_id: link.source_cluster_id,
            local_only_topics: survey.local_only.clone(),
            deleted_topics: survey.deleted.clone(),
            local_only_groups: survey.local_only_groups.clone(),
            deleted_groups: survey.deleted_groups.clone(),
            acls: plan.acls.clone(),
            removed_acls: plan.removed_acls.clone(),
            local_users: plan.local_users.clone(),
            quotas: plan.quotas.clone(),
            group_settings: plan.group_settings.clone(),
            missing: plan.missing.clone(),
            warnings: plan.warnings.clone(),
            ..Report::default()
        };
        if let Some(doubt) = survey.doubt_about_removals(&plan) {
            if !self.force && !self.dry_run {
                return Err(Failure::failed(doubt));
            }
            note(&doubt);
        }
        let failback = Failback {
            link: name.clone(),
            local: Site::new(local.clone(), "here"),
            source: Site::new(source, "at the source"),
        };
        if self.dry_run || !self.confirm.is_given() {
            preview(&failback, &survey, &mut report).await?;
            report.print(self.output.format)?;
            report.check_refusals()?;
        }
        let Some(dir) = self.set_aside.as_ref().filter(|_| !self.dry_run) else {
            note("this was a dry run; nothing was changed");
            return Ok(());
        };
        self.confirm.ask()?;
        let dir = std::path::absolute(dir)?;
        Folder::at(dir.clone()).check_writable()?;
        link = if existing.is_some() {
            let changes = LinkChanges { is_reversed: survey.has_work(), ..self.settings.changes()? };
            order(&local, &LinkOrder::Update { name: name.clone(), changes, login: login.clone() }).await?
        } else {
            order::<CreatedLink>(&local, &creation).await?.link
        };
        distribute_login(&local, &link, login).await?;
        self.settings.check_standby(&link)?;
        let dir = dir.join(format!("{name}-{}", link.id));
        let reversed = reverse(&failback, &survey, &dir, &mut report).await;
        reversed.map_err(|failure| failure.at("the failback is not finished, so run this command again"))?;
        failback.wait_for_supervisor(&survey).await;
        wait_for_topics(&local, name, &plan).await;
        report.print(self.output.format)?;
        note(&format!("the saved records and reports are in {}", dir.display()));
        report.check_refusals()?;
        note(&format!(
            "link {name} copies from the source; to move back, stop the applications there and run `thalweg link promote {name}`"
        ));
        Ok(())
    }
}

async fn plan(local: &Client, dry_run: &LinkOrder, link: &LinkSummary) -> Result<LinkPlan, Failure> {
    let planned = order::<CreatedLink>(local, dry_run).await?;
    if planned.link.source_cluster_id != link.source_cluster_id {
        return Err(Failure::failed("the brokers find another cluster at --from than this command does"));
    }
    Ok(planned.plan)
}

async fn preview(failback: &Failback, survey: &Survey, report: &mut Report) -> Result<(), Failure> {
    let groups = survey::offsets(&failback.local.client).await?;
    report.dry_run = true;
    report.topics = failback.compare(&survey.pending, &groups, &[]).await;
    Ok(())
}

async fn reverse(failback: &Failback, survey: &Survey, dir: &Path, report: &mut Report) -> Result<(), Failure> {
    (report.dry_run, report.topics) = (false, Vec::new());
    failback.hold(survey).await?;
    let groups = survey::offsets(&failback.local.client).await?;
    // The deleted topics come last, and may fill the disk.
    let (reversed, deleted) = survey.pending.split_at(survey.pending.partition_point(|one| one.source.is_some()));
    for subjects in [reversed, deleted] {
        let folders =
            Vec::from_iter(subjects.iter().map(|one| Folder::of_topic(dir, &one.local.name, one.reversal_count)));
        report.topics.extend(failback.compare(subjects, &groups, &folders).await);
    }
    // Each rewind restarts the link's tasks, so they come together.
    failback.rewind(&survey.pending, &mut report.topics).await;
    let done = survey.done.iter().map(|topic| Folder::of_topic(dir, &topic.name, topic.reversal_count));
    report.topics.extend(done.filter_map(|folder| folder.report()));
    Ok(())
}
