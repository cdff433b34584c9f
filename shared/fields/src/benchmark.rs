//! The name of the stream that a run of a FelixBenchmark has for itself. Backups and the operator know such a stream by it.

const PREFIX: &str = "felix-bench-";

/// The stream of the FelixBenchmark with this uid.
pub fn benchmark_stream(uid: &str) -> String {
    format!("{PREFIX}{uid}")
}

/// Whether a stream is that of a FelixBenchmark. The prefix alone does not count, so that no stream of a user is left out of backups.
pub fn is_benchmark_stream(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|uid| {
        uid.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && uid.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_prefix_with_a_uid_names_the_stream_of_a_benchmark() {
        let name = benchmark_stream("0b8b5b0e-7d5c-4c06-9c1a-0d6f3f5d4a11");
        assert!(is_benchmark_stream(&name));
        for other in [
            "felix-bench-results",
            &format!("{name}-2"),
            &name.replace('0', "x"),
            &format!("shop.{name}"),
        ] {
            assert!(!is_benchmark_stream(other), "{other}");
        }
    }
}
