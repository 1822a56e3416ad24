use std::{collections::BTreeMap, sync::LazyLock};

use crate::{DEPTH, ExpandError, Expander, RESULT_BYTES, Unquoted, word_ranges};

static VARIABLES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let half = "x".repeat(RESULT_BYTES / 2);
    [("A", "one two"), ("EMPTY", ""), ("P", "/srv/é.tar.gz"), ("RAW", "'$A*'"), ("HALF", &half)]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
});

fn expander() -> Expander<'static> {
    Expander::new('\\', &*VARIABLES)
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(expander().word(text).as_deref(), Ok(*expected), "{text}");
    }
}

#[test]
fn quotes_and_escapes_are_removed() {
    check(&[
        (r#"'$A \' "$A '" \$A"#, r"$A \ one two ' $A"),
        (r#""\$ \" \\ \n" \n"#, r#"$ " \ \n n"#),
        ("$RAW", "'$A*'"),
        ("$ $/ a$$b $12x $@. $Aé.", "$ $/ ab x . ."),
    ]);
    assert_eq!(Expander::new('`', &*VARIABLES).word(r"c:\$A `$A`").unwrap(), r"c:\one two $A");
}

#[test]
fn a_colon_treats_an_empty_variable_as_unset() {
    check(&[
        ("${A-d}|${EMPTY-d}|${NONE-d}", "one two||d"),
        ("${A:-d}|${EMPTY:-d}|${NONE:-d}", "one two|d|d"),
        ("${A+d}|${EMPTY+d}|${NONE+d}", "d|d|"),
        ("${A:+d}|${EMPTY:+d}|${NONE:+d}", "d||"),
        ("${A:?}|${EMPTY?}", "one two|"),
        (r#""${NONE:-${EMPTY:-'}' "$A"}}""#, "} one two"),
    ]);
}

#[test]
fn patterns_trim_and_replace() {
    check(&[
        ("${P#*/} ${P##*/} ${P#/srv/?}", "srv/é.tar.gz é.tar.gz .tar.gz"),
        ("${P%.*} ${P%%.*} ${P%.tar}", "/srv/é.tar /srv/é /srv/é.tar.gz"),
        ("${A#*}|${A##*}|${A%*}|${A%%*}|${A#[o]}|${NONE#x}", "one two||one two||one two|"),
        (r"${A/o/0} ${A//o/0} ${A/n*w/} ${P//\//_} ${RAW/\*/}", "0ne two 0ne tw0 oo _srv_é.tar.gz '$A'"),
        (r"${A/ /\/} ${A/one/$RAW} ${A//one/$RAW}", r"one\/two '$A*' two '*' two"),
    ]);
}

#[test]
fn errors_name_their_cause() {
    for (text, expected) in [
        ("it's", "unexpected end of statement while looking for matching single-quote"),
        ("\"a", "unexpected end of statement while looking for matching double-quote"),
        ("${A:-x", "syntax error: missing '}'"),
        ("${A/x}", "syntax error: missing '/'"),
        ("${}", "syntax error: bad substitution"),
        ("${A:0:1}", "unsupported modifier (:0) in substitution"),
        ("${A:#o}", "unsupported modifier (:#) in substitution"),
        (r"${P%\.gz}", "invalid escape in the pattern of a substitution"),
        ("${EMPTY:?}", "EMPTY: is not allowed to be empty"),
        ("${A:-${NONE?}}", "NONE: is not allowed to be unset"),
        ("${NONE:?set $A}", "NONE: set one two"),
    ] {
        assert_eq!(expander().word(text).unwrap_err().to_string(), expected, "{text}");
    }
}

#[test]
fn size_depth_and_work_are_bounded() {
    let nested = |depth| format!("{}x{}", "\"${NONE:-".repeat(depth), "}\"".repeat(depth));
    assert_eq!(expander().word(&nested(DEPTH)).unwrap(), "x");
    assert_eq!(expander().word(&nested(DEPTH + 1)), Err(ExpandError::TooDeep));
    assert_eq!(expander().word("$HALF$HALF").unwrap().len(), RESULT_BYTES);
    for text in ["$HALF $HALF", "${A//?/$HALF}"] {
        assert_eq!(expander().word(text).err(), Some(ExpandError::TooLarge), "{text}");
        assert_eq!(expander().words(text).err(), Some(ExpandError::TooLarge), "{text}");
    }
    for text in ["${HALF//x/$HALF}", "${HALF%$HALF}", &"${NONE+$HALF}".repeat(100)] {
        assert_eq!(expander().word(text).err(), Some(ExpandError::TooComplex), "{text:.20}");
    }
}

#[test]
fn only_unquoted_white_space_splits_words() {
    assert_eq!(expander().words(r#" x$A "$A" a\ b '' $NONE"#).unwrap(), ["xone", "two", "one two", "a b"]);
    assert_eq!(word_ranges(" a'b c'  ${A:-x y} é").unwrap(), [1..7, 9..18, 19..21]);
}

#[test]
fn a_here_document_keeps_its_quotes() {
    assert_eq!(expander().heredoc("it's \"$A\" '$A' \\$A\n").unwrap(), "it's \"one two\" 'one two' $A\n");
}

#[test]
fn displayed_text_keeps_all_but_set_variables() {
    assert_eq!(expander().display(r#"echo "$A" '$A' \$A ${NONE:-x}"#), r#"echo "one two" '$A' \$A ${NONE:-x}"#);
    assert_eq!(expander().display("$A ${A^^}"), "$A ${A^^}");
}

#[test]
fn unquoting_does_not_expand() {
    assert_eq!(Unquoted::parse(r#"E"O F"$A"#), Some(Unquoted { text: "EO F$A".into(), had_quotes: true }));
    assert_eq!(Unquoted::parse(r"\EOF"), Some(Unquoted { text: "EOF".into(), had_quotes: false }));
    assert_eq!(["", "''", "a b", "'a"].map(Unquoted::parse), [None, None, None, None]);
}
