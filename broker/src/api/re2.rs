//! Compiles the patterns in requests, which have RE2 syntax and must match a whole name.

use regex::bytes::{Regex, RegexBuilder};
use thalweg_wire::re2::{Alphabet, translate};

/// A pattern that RE2 refuses is read in the `regex` crate's syntax, which earlier releases accepted.
///
/// # Errors
/// It has neither syntax, or compiles to over `bytes_max`.
pub(super) fn compile(pattern: &str, alphabet: Alphabet, bytes_max: usize) -> Result<Regex, regex::Error> {
    let build = |text: &str, is_unicode| RegexBuilder::new(text).unicode(is_unicode).size_limit(bytes_max).build();
    match translate(pattern, alphabet).map(|translated| build(&translated, true)) {
        // The second attempt also gives an error that quotes the pattern as it was sent.
        None | Some(Err(regex::Error::Syntax(_))) => {}
        Some(result) => return result,
    }
    // Checked alone first, because the anchors' parentheses would balance `a)(b`.
    build(pattern, alphabet == Alphabet::Unicode)?;
    build(&format!("^(?:{pattern})$"), alphabet == Alphabet::Unicode)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pattern, a text that it matches, and one that it does not. Checked against RE2.
    const CASES: &[(&str, &str, &str)] = &[
        (r"shop\.[\w-.]+", "shop.new-orders", "shop."),
        (r"[a-z\d-_]+", "a-_1", "A"),
        (r"[a-c-e]", "-", "d"),
        (r"[\w--/]", ".", ","),
        (r"[--.]", ".", "a"),
        (r"[a&&b]", "&", "c"),
        (r"[a~~a]", "a", "b"),
        (r"[[a]]", "a]", "a"),
        (r"[]-a]", "_", "-"),
        (r"[^]a]", "b", "a"),
        (r"[[:^alpha:]-]", "1", "a"),
        (r"[^\W_]", "a", "_"),
        (r"a{,2}", "a{,2}", "a"),
        (r"a{01}|{x}", "a{01}", "a"),
        (r"a{1, 2}", "a{1, 2}", "a"),
        (r"a{2,}?b{0}", "aaa", "a"),
        (r"\141\x62\x{63}\0?", "abc", "ab"),
        (r"\<a\_\>", "<a_>", "a_"),
        (r"\Qa.\E+\Q(", "a..(", "a.a.("),
        (r"(?P<1>a)(?<b>b)", "ab", "a"),
        (r"(?)(?ii)a(?i-i)b", "Ab", "AB"),
        (r"(a(?i)b|c)d", "Cd", "CD"),
        (r"a+(?i)?", "", "A"),
        (r"(?i)[^k]\x{212A}", "ak", "Kk"),
        (r"(?i)[X-b]\p{Lu}[[:lower:]][^[:upper:]]", "yaA1", "yaAa"),
        (r"\pL\p{Lu}\P{Greek}\p{^Nd}\p{Any}", "aB1..", "ab1.."),
        (r"[\p{Pd}\p{Cs}\x{D800}é]", "-", "e"),
        (r"\Aa\b.\B\C\z", "a..", "aa."),
        (r"a\s", "a ", "a\x0B"),
        (r"a|b", "b", "ab"),
        (r"(?s:.)(?m:^a$).?", "\na", "\na\n"),
    ];

    #[test]
    fn patterns_have_the_meaning_of_re2() {
        for alphabet in [Alphabet::Ascii, Alphabet::Unicode] {
            for (pattern, matched, other) in CASES {
                let regex = compile(pattern, alphabet, 1 << 20).unwrap_or_else(|error| panic!("{pattern}: {error}"));
                assert_eq!([matched, other].map(|text| regex.is_match(text.as_bytes())), [true, false], "{pattern}");
            }
        }
    }

    #[test]
    fn only_unicode_classes_and_dots_match_other_letters() {
        let matches = |pattern| compile(pattern, Alphabet::Unicode, 1 << 20).unwrap().is_match("é".as_bytes());
        assert_eq!([r"\w", "[[:alpha:]]", r"\pL", ".", "(?i)É"].map(matches), [false, false, true, true, true]);
    }

    #[test]
    fn a_unicode_class_of_the_longest_topic_name_fits_the_limit() {
        assert!(compile(r"[\pL\pN]{1,249}", Alphabet::Ascii, 1 << 20).is_ok());
    }

    #[test]
    fn the_syntax_of_earlier_releases_still_works_and_errors_quote_the_pattern() {
        assert!(compile("(?x) a b", Alphabet::Ascii, 1 << 20).unwrap().is_match(b"ab"));
        for pattern in ["[a", "a)(b", "(?=a)", r"a\1", "*a", "[b-a]", "a{2,1}", r"\p{Nope}", r"a\", r"\xé"] {
            let error = compile(pattern, Alphabet::Ascii, 1 << 20).unwrap_err().to_string();
            assert!(error.contains(pattern), "{error}");
        }
    }
}
