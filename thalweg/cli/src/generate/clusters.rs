//! Rewrites the catalog's PromQL, which is written for one cluster, for a Prometheus server that scrapes several.

/// Makes each aggregation and each `on` of `expression` keep the labels of [`LABELS`].
pub(super) fn keep_apart(expression: &str) -> String {
    let labels = LABELS.map(|(label, _)| label).join(", ");
    let mut rewritten =
        expression.replace(" by (", &format!(" by ({labels}, ")).replace(" on (", &format!(" on ({labels}, "));
    for aggregation in ["sum", "max", "group"] {
        rewritten = rewritten.replace(&format!("{aggregation}("), &format!("{aggregation} by ({labels}) ("));
    }
    rewritten
}

/// Limits each metric of `expression` to the clusters that the dashboard's variables select.
pub(super) fn select(expression: &str) -> String {
    let matchers = matchers(&LABELS);
    let limit = |word: &str| {
        if !["thalweg_", "process_"].iter().any(|prefix| word.starts_with(prefix)) {
            return word.to_owned();
        }
        match word.split_at(word.trim_end_matches(|character| !is_in_name(character)).len()) {
            (name, "{") => format!("{name}{{{matchers},"),
            (name, after) => format!("{name}{{{matchers}}}{after}"),
        }
    };
    expression.split_inclusive(|character| !is_in_name(character)).map(limit).collect()
}

/// Compares each label with its variable.
pub(super) fn matchers(labels: &[(&str, &str)]) -> String {
    Vec::from_iter(labels.iter().map(|(label, variable)| format!("{label}=~\"${variable}\""))).join(",")
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// The target labels that tell clusters apart, each with its variable in the dashboard. Any of them may be absent.
pub(super) const LABELS: [(&str, &str); 3] =
    [("cluster", "cluster"), ("namespace", "namespace"), ("app_kubernetes_io_instance", "release")];

#[cfg(test)]
mod tests {
    use super::super::catalog::{ALERTS, PANELS};
    use super::*;

    #[test]
    fn each_metric_is_selected_once() {
        let selected = select("thalweg_a / rate(process_b{job=\"thalweg\"}[3m]) + thalweg_c");
        let expected = "thalweg_a{S} / rate(process_b{S,job=\"thalweg\"}[3m]) + thalweg_c{S}";
        assert_eq!(selected.replace(&matchers(&LABELS), "S"), expected);
    }

    /// Goal: no query of the catalog has an aggregation that [`keep_apart`] does not know.
    #[test]
    fn no_query_merges_clusters() {
        let panels = PANELS.iter().flat_map(|panel| panel.lines).map(|(expression, _)| *expression);
        for expression in panels.chain(ALERTS.iter().map(|alert| alert.expression)).map(keep_apart) {
            let merges = |word: &str| {
                ["sum(", "max(", "min(", "avg(", "count(", "group(", "topk(", "by(", "without "].contains(&word)
            };
            assert!(!expression.split_inclusive(|character| !is_in_name(character)).any(merges), "{expression}");
        }
    }
}
