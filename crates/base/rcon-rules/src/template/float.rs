//! Floating-point numbers as Go's `fmt` writes them.

/// `%e`: the exponent has a sign and at least two digits. Without a precision, as many digits as tell the number from its neighbours.
pub fn scientific(number: f64, precision: Option<usize>) -> String {
    let (mantissa, exponent) = split(number, precision);
    format!("{mantissa}e{exponent:+03}")
}

/// `%g`: `%e` for large and small exponents, else `%f`, without trailing zeros.
pub fn general(number: f64, precision: Option<usize>) -> String {
    let digits = precision.map(|precision| precision.max(1));
    let (mantissa, exponent) = split(number, digits.map(|digits| digits - 1));
    let rounded: f64 = format!("{mantissa}e{exponent}").parse().unwrap_or(number);
    let is_large = usize::try_from(exponent).is_ok_and(|exponent| exponent >= digits.unwrap_or(6));
    if is_large || exponent < -4 { scientific(rounded, None) } else { rounded.to_string() }
}

fn split(number: f64, precision: Option<usize>) -> (String, i32) {
    let text = precision.map_or_else(|| format!("{number:e}"), |precision| format!("{number:.precision$e}"));
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    (mantissa.to_owned(), exponent.parse().unwrap_or(0))
}
