//! `thalweg link reverse`: makes an old primary the standby of the cluster that took over. See docs/reference/links.md.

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
use thalweg_wire::link::{CreatedLink, LinkOrder, LinkSummary, LinkWarning};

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
#[command(mut_arg("command_config", local_config), mut_arg("topics", |arg| arg.required(true)))]
pub struct Reverse {
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Write the records that only this cluster has into this directory, before they are removed
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    set_aside: Option<PathBuf>,
    /// Only show what would be kept and set aside
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Also take topics that no link of the source has promoted from this cluster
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
    pub async fn run(mut self) -> Result<(), Failure> {
        self.settings.default_to_file();
        let (name, settings, login) = (&self.name, self.settings.for_new_link()?, self.settings.login()?);
        let creation = |is_dry_run| LinkOrder::Create {
            name: name.clone(),
            settings: settings.clone(),
            login: login.clone(),
            is_dry_run,
            is_reversed: true,
        };
        let local = self.connection.open().await?;
        let links = survey::links(&local, &local.fetch_brokers().await?).await?;
        let existing = links.into_iter().map(|status| status.link).find(|link| link.name == *name);
        let CreatedLink { link, plan } = match existing.clone() {
            Some(link) => {
                CreatedLink { link: LinkSummary { settings: settings.clone(), ..link }, ..CreatedLink::default() }
            }
            None => order(&local, &creation(true)).await?,
        };
        let source =
            Client::connect_secure(ClientConfig::new(&settings.bootstrap.join(",")), self.settings.security()?);
        let source = source.await.map_err(|error| Failure::from(error).at("this command must reach the source"))?;
        let survey = Survey::take(&local, &source, &link).await?;
        if !self.force {
            survey.check_successor()?;
        }
        if survey.pending.is_empty() && existing.is_none() {
            return Err(Failure::not_found(
                "no topic that both clusters have matches --topics; see `thalweg link create`",
            ));
        }
        let mut report = Report {
            link: name.clone(),
            source_cluster_id: link.source_cluster_id,
            local_only_topics: survey.local_only.clone(),
            acls: plan.acls.clone(),
            missing: plan.missing.clone(),
            warnings: plan.warnings.clone(),
            ..Report::default()
        };
        let mut failback = Failback {
            link: name.clone(),
            local: Site::new(local.clone(), "here"),
            source: Site::new(source, "at the source"),
        };
        if self.dry_run || !self.confirm.is_given() {
            preview(&mut failback, &survey, &mut report).await?;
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
        let link: LinkSummary = if existing.is_some() {
            order(
                &local,
                &LinkOrder::Update { name: name.clone(), changes: self.settings.changes()?, login: login.clone() },
            )
            .await?
        } else {
            order::<CreatedLink>(&local, &creation(false)).await?.link
        };
        distribute_login(&local, &link, login).await?;
        let dir = dir.join(format!("{name}-{}", link.id));
        let reversed = reverse(&mut failback, &survey, &dir, &mut report).await;
        reversed.map_err(|failure| failure.at("the failback is not finished, so run this command again"))?;
        failback.wait_for_supervisor(&survey).await;
        wait_for_topics(&local, name, &plan).await;
        report.print(self.output.format)?;
        note(&format!("what was set aside is in {}", dir.display()));
        report.check_refusals()?;
        note(&format!(
            "link {name} copies from the source; to move back, stop the applications there and run `thalweg link promote {name}`"
        ));
        Ok(())
    }
}

async fn preview(failback: &mut Failback, survey: &Survey, report: &mut Report) -> Result<(), Failure> {
    let groups = survey::offsets(&failback.local.client).await?;
    report.dry_run = true;
    for subject in &survey.pending {
        let topic = failback.compare(subject, &groups, None).await;
        if subject.is_tiered && topic.partitions.iter().any(|one| one.kept_end_offset < one.end_offset) {
            report.warnings.push(LinkWarning {
                kind: "topic".to_owned(),
                subject: topic.name.clone(),
                text: "if the bucket has records beyond the kept end, you will have to delete it here".to_owned(),
            });
        }
        report.topics.push(topic);
    }
    Ok(())
}

async fn reverse(failback: &mut Failback, survey: &Survey, dir: &Path, report: &mut Report) -> Result<(), Failure> {
    (report.dry_run, report.topics) = (false, Vec::new());
    failback.hold(survey).await?;
    let groups = survey::offsets(&failback.local.client).await?;
    for subject in &survey.pending {
        report.topics.push(failback.compare(subject, &groups, Some(&Folder::at(dir.join(&subject.local.name)))).await);
    }
    // Each rewind restarts the link's tasks, so they come together.
    for (subject, topic) in survey.pending.iter().zip(&mut report.topics) {
        if topic.refusal.is_none() {
            topic.refusal = failback.rewind(subject, topic).await.err().map(|failure| failure.message().to_owned());
        }
    }
    report.topics.extend(survey.done.iter().filter_map(|name| Folder::at(dir.join(name)).report()));
    Ok(())
}
