//! The abbreviations of time zones that the tz database and Java use today.

use jiff::tz::Offset;

/// Each offset from UTC, with its abbreviations. One that appears more than once is ambiguous.
const ZONES: [(&str, &str); 27] = [
    ("-11:00", "SST"),
    ("-10:00", "HST"),
    ("-09:00", "AKST HDT"),
    ("-08:00", "AKDT PST"),
    ("-07:00", "MST PDT"),
    ("-06:00", "CST MDT"),
    ("-05:00", "CDT COT CST EST PET"),
    ("-04:00", "AST CDT CLT EDT VET"),
    ("-03:30", "NST"),
    ("-03:00", "ADT ART BRT CLST UYT"),
    ("-02:30", "NDT"),
    ("+00:00", "GMT UTC WET"),
    ("+01:00", "BST CET IST WAT WEST"),
    ("+02:00", "CAT CEST EET IST SAST"),
    ("+03:00", "AST EAT EEST IDT MSK TRT"),
    ("+05:00", "PKT"),
    ("+05:30", "IST"),
    ("+05:45", "NPT"),
    ("+07:00", "ICT WIB"),
    ("+08:00", "AWST CST HKT MYT PHT PST SGT WITA"),
    ("+09:00", "JST KST WIT"),
    ("+09:30", "ACST"),
    ("+10:00", "AEST CHST"),
    ("+10:30", "ACDT"),
    ("+11:00", "AEDT"),
    ("+12:00", "NZST"),
    ("+13:00", "NZDT"),
];

/// Returns the offset of an abbreviation, or `None` if `name` does not look like one.
pub(super) fn offset(name: &str) -> Option<Result<Offset, String>> {
    let is_named = |names: &str| names.split(' ').any(|known| known.eq_ignore_ascii_case(name));
    let found: Vec<&str> = ZONES.iter().filter(|(_, names)| is_named(names)).map(|(offset, _)| *offset).collect();
    match found[..] {
        [offset] => super::offset(offset).map(Ok),
        [] if name.len() >= 3 && name.ends_with('T') && name.bytes().all(|b| b.is_ascii_uppercase()) => {
            Some(Err(super::unknown_zone(name)))
        }
        [] => None,
        _ => Some(Err(format!("{name} stands for several time zones; write {} in its place", found.join(" or ")))),
    }
}
