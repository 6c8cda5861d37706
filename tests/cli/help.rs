//! The help and the man pages.

use std::fs;

use thalweg_tests::Cli;

/// Every command from `path` down, such as `thalweg topic list`, with its help.
fn helps(cli: &Cli, path: &str) -> Vec<(String, String)> {
    let help = cli.ok(format!("{path} -h").trim_start_matches("thalweg ")).out;
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let verbs = listed.map_while(|line| line.split_whitespace().next()).filter(|verb| *verb != "help");
    let mut all = vec![(path.to_owned(), help.clone())];
    all.extend(verbs.flat_map(|verb| helps(cli, &format!("{path} {verb}"))));
    all
}

#[test]
fn every_command_has_examples_in_its_help_and_its_man_page() {
    let cli = Cli::nowhere();
    cli.ok(&format!("man {}", cli.home().display()));
    let helps = helps(&cli, "thalweg");
    assert_eq!(helps.len(), fs::read_dir(cli.home()).unwrap().count());
    for (path, help) in helps {
        let page = fs::read_to_string(cli.home().join(path.replace(' ', "-") + ".1")).unwrap().replace(r"\-", "-");
        for (text, heading) in [(help, "\nExamples:\n"), (page, "\n.SH EXAMPLES\n")] {
            let has_some = text.split_once(heading).is_some_and(|(_, examples)| examples.contains(&path));
            assert!(has_some, "add [{path}] to thalweg/cli/src/shared/help/examples.txt");
        }
    }
}
