//! Compares the lists of run-time invariants and of mutants with the code that uses them.

use std::collections::BTreeSet;

use crate::Source;

/// Each variant of `InvariantId` needs a `check!` in product code.
pub(crate) fn check_invariants(sources: &[Source], breaches: &mut Vec<String>) {
    let code = code_of(sources);
    let checked: BTreeSet<&str> = between(&code, "check!(InvariantId::", ',').collect();

    let list = code_of(sources.iter().filter(|source| source.name == INVARIANTS));
    let Some(ids) = between(&list, "enumInvariantId{", '}').next() else {
        return breaches.push(format!("{INVARIANTS}: InvariantId is not defined here"));
    };
    for id in ids.split_terminator(',').filter(|id| !checked.contains(id)) {
        breaches.push(format!("{INVARIANTS}: no product code checks {id}"));
    }
}

/// The zoo and the `mutant!` calls must name the same switches. `sources` includes the simulator.
pub(crate) fn check_mutants(sources: &[Source], breaches: &mut Vec<String>) {
    let zoo = code_of(sources.iter().filter(|source| source.name == ZOO));
    let listed: BTreeSet<&str> =
        between(&zoo, "&[\"", ']').flat_map(|list| list.split(['"', ','])).filter(|name| !name.is_empty()).collect();
    let mut unused = listed.clone();

    for source in sources {
        for name in between(&code_of([source]), "mutant!(\"", '"') {
            unused.retain(|listed| *listed != name);
            if !listed.contains(name) {
                breaches.push(format!("{}: the mutant {name} is not in {ZOO}", source.name));
            }
        }
    }
    breaches.extend(unused.iter().map(|name| format!("{ZOO}: no code has the switch {name}")));
}

/// The text without tests, comment lines and white space, so that wrapped calls look like others.
fn code_of<'a>(sources: impl IntoIterator<Item = &'a Source>) -> String {
    let sources = sources.into_iter().filter(|source| !crate::is_test(&source.name));
    let lines = sources.flat_map(|source| source.text.lines().take_while(|line| !line.ends_with("mod tests {")));
    lines.filter(|line| !line.trim_start().starts_with("//")).flat_map(str::split_whitespace).collect()
}

/// Each piece of `text` from a `start` to the next `end`, without either.
fn between<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0))
}

const INVARIANTS: &str = "libs/model/src/invariant.rs";
const ZOO: &str = "tests/sim/src/zoo.rs";

#[cfg(test)]
mod tests {
    use super::*;

    fn source(name: &str, text: &str) -> Source {
        Source { name: name.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn an_invariant_that_only_comments_and_tests_check_is_a_breach() {
        let sources = [
            source(INVARIANTS, "pub enum InvariantId {\n    /// One, two.\n    Log1,\n    Log10,\n}\n"),
            source("a/src/a.rs", "check!(\n    InvariantId::Log10,\n    a\n);\n// check!(InvariantId::Log1, a);"),
            source("a/src/b.rs", "#[cfg(test)]\nmod tests {\ncheck!(InvariantId::Log1, a);"),
            source("a/src/tests.rs", "check!(InvariantId::Log1, a);"),
        ];
        let mut found = Vec::new();
        check_invariants(&sources, &mut found);
        assert_eq!(found, [format!("{INVARIANTS}: no product code checks Log1")]);
    }

    #[test]
    fn a_switch_must_be_both_in_the_zoo_and_in_the_code() {
        let sources = [
            source(ZOO, r#"seeded(Links, &["a", "b"], "d"), seeded(Links, &["c"], "d").breaks(&[2])"#),
            source("a/src/a.rs", r#"mutant!("a") || mutant!("b") || mutant!("d")"#),
        ];
        let mut found = Vec::new();
        check_mutants(&sources, &mut found);
        assert_eq!(
            found,
            [format!("a/src/a.rs: the mutant d is not in {ZOO}"), format!("{ZOO}: no code has the switch c")]
        );
    }
}
