//! The benchmark pages: each generated section stands between two marks, and a run replaces it. The text around them stays.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};

use crate::report::Report;

/// Replaces each section of `report` in the page that has its marks.
pub fn rewrite(pages: &[PathBuf], report: &Report) -> Result<()> {
    'sections: for section in &report.sections {
        for path in pages {
            let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
            if let Some(text) = replaced(&text, section.id, section.text.trim_end()) {
                fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
                for (name, svg) in &section.pictures {
                    fs::write(path.with_file_name(name), svg).with_context(|| format!("cannot write {name}"))?;
                }
                continue 'sections;
            }
        }
        bail!("no page has the marks <!-- bench:{0} --> and <!-- /bench:{0} -->", section.id);
    }
    Ok(())
}

/// `text` with `body` between the marks of `id`.
fn replaced(text: &str, id: &str, body: &str) -> Option<String> {
    let (begin, end) = (format!("<!-- bench:{id} -->"), format!("<!-- /bench:{id} -->"));
    let (before, after) = text.split_once(&begin)?;
    let (_, after) = after.split_once(&end)?;
    Some(format!("{before}{begin}\n{body}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::ValueEnum;

    use super::*;
    use crate::aims::Aim;
    use crate::experiments::Experiment;

    #[test]
    fn only_the_measured_section_changes_and_it_gets_no_aims() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("B.md");
        let page = |first| {
            format!("Text\n<!-- bench:a -->\n{first}\n<!-- /bench:a -->\n<!-- bench:b -->\nold\n<!-- /bench:b -->\n")
        };
        fs::write(&path, page("old")).expect("a file");
        let pages = [folder.path().join("A.md"), path.clone()];
        fs::write(&pages[0], "Without marks").expect("a file");
        let mut report = Report::default();
        report.section("a", "Title");
        report.paragraph("new");
        report.judge(&Aim::STOCK_RATE, "a row", 0.5);
        rewrite(&pages, &report).expect("a document");
        assert_eq!(fs::read_to_string(&path).expect("the document"), page("## Title\n\nnew"));

        report.section("c", "Without marks");
        assert!(rewrite(&pages, &report).is_err());
    }

    #[test]
    fn the_pages_have_marks_for_exactly_the_documented_experiments() {
        let lines = include_str!("../../docs/reference/benchmarks.md").lines();
        let lines = lines.chain(include_str!("../../docs/internals/measurements.md").lines());
        let marked: BTreeSet<String> =
            lines.filter_map(|line| Some(line.strip_prefix("<!-- bench:")?.strip_suffix(" -->")?.to_owned())).collect();
        let documented = Experiment::value_variants().iter().copied().filter(|one| one.is_documented());
        let expected = documented.map(Experiment::name).chain(["machine".to_owned()]).collect();
        assert_eq!(marked, expected);
    }
}
