//! Runs every command and console route on a cluster of a given size, and measures each.

mod coverage;
mod fill;
mod request_counts;
mod times;

use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

use thalweg_tests::cli::Ran;
use thalweg_tests::{Cli, Node, registry};

/// A line of `list.txt`.
struct Job {
    /// Without the marks.
    line: String,
    is_shown: bool,
    may_fail: bool,
    is_for_copy: bool,
    needs_damage: bool,
}

struct Measured {
    /// By API, as the node has counted them. The requests to the schema registry count as one API.
    requests: BTreeMap<String, f64>,
    seconds: f64,
    node_cpu_seconds: f64,
    failure: Option<String>,
}

struct Site {
    node: Node,
    cli: Cli,
}

fn jobs() -> Vec<Job> {
    let list = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/limits/jobs/list.txt")).unwrap();
    let jobs = list.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let (marks, words): (Vec<_>, Vec<_>) = line.split(' ').partition(|word| MARKS.contains(word));
        let [is_shown, may_fail, is_for_copy, needs_damage] = MARKS.map(|mark| marks.contains(&mark));
        Job { line: words.join(" "), is_shown, may_fail, is_for_copy, needs_damage }
    });
    jobs.collect()
}

/// A result for each of [`jobs`]. Each partition of `wide` gets `record_count` records.
fn measure_all(size: i32, record_count: usize) -> Vec<Measured> {
    let (mut source, mut copy) = (Site::start(), Site::start());
    let transactions = fill::cluster(&source.node, size, record_count);
    fill::files(source.cli.home(), size);
    let names = |kind: &str| Vec::from_iter((0..size).map(|number| format!("{kind}-{number}"))).join(" ");
    let words = [
        ("TOPICS", names("t")),
        ("KEYED", format!("keyed {}", names("k"))),
        ("GROUPS", names("g")),
        ("QUEUES", names("q")),
        ("TRANSACTIONS", transactions.join(" ")),
        ("SOURCE", source.node.addr().to_owned()),
        ("REGISTRY", source.node.registry_url()),
        ("HOME", source.cli.home().display().to_string()),
    ];

    let measure = |job: &Job| {
        let site = if job.is_for_copy { &mut copy } else { &mut source };
        if job.needs_damage {
            site.damage(size);
        }
        let line = words.iter().fold(job.line.clone(), |line, (word, text)| line.replace(word, text));
        let before = site.requests();
        let (began, cpu_before) = (Instant::now(), site.cpu_seconds());
        let failure = site.run(&line, job.may_fail).map(|failure| format!("{} fails: {failure:.2000}", job.line));
        let (seconds, node_cpu_seconds) = (began.elapsed().as_secs_f64(), site.cpu_seconds() - cpu_before);
        let mut requests = site.requests();
        requests.iter_mut().for_each(|(api, count)| *count -= before.get(api).unwrap_or(&0.0));
        Measured { requests, seconds, node_cpu_seconds, failure }
    };
    jobs().iter().map(measure).collect()
}

impl Site {
    fn start() -> Site {
        let node = Node::start_with_registry(&[]);
        let variables = [("THALWEG_BROKERS", node.addr().to_owned()), ("THALWEG_SCHEMA_REGISTRY", node.registry_url())];
        let cli = Cli::nowhere().with_variables(variables.map(|(name, value)| (name.to_owned(), value)).into());
        Site { node, cli }
    }

    fn damage(&mut self, size: i32) {
        assert_eq!(self.node.stop(), Some(0));
        for index in 0..size {
            fs::write(self.node.data_dir().join(format!("logs/letters-{index}/thalweg.damaged")), "").unwrap();
        }
        self.node.restart();
        let is_leaderless = |ran: &Ran| ran.out.matches(": elect broker").count() == size as usize;
        self.cli.run_until("partition elect --unclean letters --dry-run", is_leaderless);
    }

    /// Returns why the job failed.
    fn run(&self, line: &str, may_fail: bool) -> Option<String> {
        if let Some((method @ ("GET" | "POST"), rest)) = line.split_once(' ') {
            let (route, body) = rest.split_once(' ').unwrap_or((rest, ""));
            let (status, reply) = registry::call(self.node.http_addr(), &format!("{method} /api/v1/{route}"), "", body);
            return (status != 200).then(|| reply.to_string());
        }
        let ran = match line.starts_with("kafka-") {
            true => self.cli.run(&format!("{line} --bootstrap-server {}", self.node.addr())),
            false => self.cli.run(line),
        };
        // 2 is a wrong command line.
        let has_findings = may_fail && ran.code != 2 && ran.is_answered();
        (ran.code != 0 && !has_findings).then(|| ran.err + &ran.out)
    }

    fn requests(&self) -> BTreeMap<String, f64> {
        let metrics = self.node.http_get("/metrics");
        let rows = metrics.lines().filter_map(|line| line.strip_prefix("thalweg_requests_total")?.rsplit_once(' '));
        let responses = metrics.lines().filter(|line| line.starts_with("thalweg_schema_registry_responses"));
        let registry = responses.map(|line| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap()).sum();
        let rows = rows.map(|(api, count)| (api.to_owned(), count.parse().unwrap()));
        rows.chain([("the registry".to_owned(), registry)]).collect()
    }

    fn cpu_seconds(&self) -> f64 {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.node.pid())).unwrap();
        // utime and stime, in hundredths of a second.
        let times = stat.rsplit_once(") ").unwrap().1.split(' ').skip(11).take(2);
        times.map(|ticks| ticks.parse::<f64>().unwrap() / 100.0).sum()
    }
}

const MARKS: [&str; 4] = ["*", "?", "copy", "damaged"];
