//! The benchmarks page: each generated section stands between two marks, and a run replaces it. The text around them stays.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::report::Report;

/// Replaces each section of `report` in `page`, and writes its pictures.
pub(crate) fn rewrite(page: &Path, report: &Report) -> Result<()> {
    for section in &report.sections {
        let text = fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
        let text = replaced(&text, section.id, section.text.trim_end()).with_context(|| {
            format!("the page lacks the marks <!-- bench:{0} --> and <!-- /bench:{0} -->", section.id)
        })?;
        fs::write(page, text).with_context(|| format!("cannot write {}", page.display()))?;

        for (name, svg) in &section.pictures {
            fs::write(page.with_file_name(name), svg).with_context(|| format!("cannot write {name}"))?;
        }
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
        let mut report = Report::default();
        report.section("a", "Title");
        report.paragraph("new");
        report.judge(&Aim::STOCK_RATE, "a row", 0.5);
        rewrite(&path, &report).expect("a document");
        assert_eq!(fs::read_to_string(&path).expect("the document"), page("## Title\n\nnew"));

        report.section("c", "Without marks");
        assert!(rewrite(&path, &report).is_err());
    }

    #[test]
    fn the_page_has_marks_for_exactly_the_experiments() {
        let lines = include_str!("../../../docs/reference/benchmarks.md").lines();
        let marked: BTreeSet<String> =
            lines.filter_map(|line| Some(line.strip_prefix("<!-- bench:")?.strip_suffix(" -->")?.to_owned())).collect();
        let names = Experiment::value_variants().iter().map(|one| one.name());
        let expected = names.chain(["machine".to_owned()]).collect();
        assert_eq!(marked, expected);
    }
}
