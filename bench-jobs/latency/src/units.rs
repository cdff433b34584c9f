//! Formats numbers for people: three significant digits and a fitting unit.

/// A time, for example `21.3 µs` or `1.38 s`.
pub fn time(nanoseconds: u64) -> String {
    let ns = nanoseconds as f64;
    match nanoseconds {
        0..1_000 => format!("{nanoseconds} ns"),
        1_000..999_500 => format!("{} µs", three_digits(ns / 1e3)),
        999_500..999_500_000 => format!("{} ms", three_digits(ns / 1e6)),
        _ => format!("{} s", three_digits(ns / 1e9)),
    }
}

/// Bytes of a record, for example `256 B` or `4 KiB`.
pub fn size(bytes: u64) -> String {
    const KIB: u64 = 1 << 10;
    const MIB: u64 = 1 << 20;
    match bytes {
        MIB.. if bytes.is_multiple_of(MIB) => format!("{} MiB", bytes / MIB),
        KIB.. if bytes.is_multiple_of(KIB) => format!("{} KiB", bytes / KIB),
        _ => format!("{} B", grouped(bytes)),
    }
}

/// Bytes of memory, for example `7.9 MiB`.
pub fn memory(bytes: u64) -> String {
    match bytes as f64 {
        bytes if bytes < f64::from(1 << 20) => format!("{} KiB", three_digits(bytes / f64::from(1 << 10))),
        bytes if bytes < f64::from(1 << 30) => format!("{} MiB", three_digits(bytes / f64::from(1 << 20))),
        bytes => format!("{} GiB", three_digits(bytes / f64::from(1 << 30))),
    }
}

/// Bytes of a second, for example `530 MB` or `1.25 GB`.
pub fn volume(bytes: u64) -> String {
    match bytes as f64 {
        bytes if bytes < 999.5e3 => format!("{} kB", three_digits(bytes / 1e3)),
        bytes if bytes < 999.5e6 => format!("{} MB", three_digits(bytes / 1e6)),
        bytes => format!("{} GB", three_digits(bytes / 1e9)),
    }
}

/// A count in words, for example `1.43 million` or `143,000`.
pub fn count(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        1_000..999_500 => {
            let place = 10_u64.pow(number.ilog10() - 2);
            grouped((number + place / 2) / place * place)
        }
        999_500..999_500_000 => format!("{} million", three_digits(number as f64 / 1e6)),
        _ => format!("{} billion", three_digits(number as f64 / 1e9)),
    }
}

/// `1234567` as `1,234,567`.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// For numbers from 0 to 1,000.
fn three_digits(number: f64) -> String {
    let digits = match number {
        n if n >= 99.95 => 0,
        n if n >= 9.995 => 1,
        _ => 2,
    };
    format!("{number:.digits$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(1_000), "1,000");
        assert_eq!(grouped(12_345_678), "12,345,678");
    }

    #[test]
    fn figures_have_three_digits_and_a_unit_that_fits() {
        let times = [0, 999, 21_340, 110_400, 999_499, 999_500, 1_383_071_700].map(time);
        assert_eq!(
            times,
            [
                "0 ns", "999 ns", "21.3 µs", "110 µs", "999 µs", "1.00 ms", "1.38 s"
            ]
        );
        assert_eq!(
            [32, 1000, 1024, 1536, 4 << 20].map(size),
            ["32 B", "1,000 B", "1 KiB", "1,536 B", "4 MiB"]
        );
        assert_eq!(
            [212_992, 8 << 20, 24 << 30].map(memory),
            ["208 KiB", "8.00 MiB", "24.0 GiB"]
        );
        assert_eq!(
            [5_300, 530_000_000, 1_250_000_000].map(volume),
            ["5.30 kB", "530 MB", "1.25 GB"]
        );
        assert_eq!(
            [7, 143_499, 1_433_071, 2_000_000_000].map(count),
            ["7", "143,000", "1.43 million", "2.00 billion"]
        );
    }
}
