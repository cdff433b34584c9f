//! Text that compresses as real events do: the log of a web shop as JSON lines, with random ids, times and amounts. zstd at level 1
//! makes a quarter to a sixth of it. It is the same in every process, and is generated once, before anything is measured.

use std::sync::LazyLock;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Twice the largest batch of any system that is measured. Batches are compressed one by one, so a codec never sees an event twice.
const TEXT_BYTES: usize = 8 << 20;

const SERVICES: &[&str] = &[
    "storefront",
    "catalog",
    "cart",
    "checkout",
    "payments",
    "shipping",
];
const REGIONS: &[&str] = &["eu-central-1", "us-east-1", "us-west-2", "ap-southeast-1"];
const METHODS: &[&str] = &["GET", "POST", "PUT", "DELETE"];
const RESOURCES: &[&str] = &["products", "carts", "orders", "customers", "reviews", "invoices"];
const COUNTRIES: &[&str] = &["US", "DE", "GB", "FR", "IN", "BR", "JP", "CA", "NL", "AU"];
const AGENTS: &[&str] = &[
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/131.0.0.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) Mobile/15E148",
    "Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0",
    "okhttp/4.12.0",
];
/// The level, the status and the message.
const OUTCOMES: &[(&str, u16, &str)] = &[
    ("info", 200, "request completed"),
    ("info", 200, "served from the cache"),
    ("info", 201, "resource created"),
    ("warn", 404, "no such resource"),
    ("warn", 429, "rate limit exceeded, retry later"),
    ("error", 503, "upstream did not answer in time"),
];

/// The text. The first call generates it.
pub fn text() -> &'static [u8] {
    static TEXT: LazyLock<String> = LazyLock::new(generate);
    TEXT.as_bytes()
}

/// Cuts the text into the bodies of a run's values. A publisher goes round the text, and each begins at another place.
#[derive(Clone, Copy)]
pub(super) struct Bodies {
    text: &'static [u8],
    length: usize,
    publishers: u64,
}

impl Bodies {
    /// A body has `length` bytes, and at most 1 MiB.
    pub(super) fn new(length: usize, publishers: usize) -> Self {
        Self {
            text: text(),
            length,
            publishers: publishers as u64,
        }
    }

    #[inline]
    pub(super) fn of(&self, publisher: u32, sequence: u64) -> &'static [u8] {
        let round = (self.text.len() - self.length) as u64;
        let first = round / self.publishers * u64::from(publisher);
        let begin = (first + sequence % round * self.length as u64) % round;
        &self.text[begin as usize..][..self.length]
    }
}

fn generate() -> String {
    let mut random = StdRng::seed_from_u64(0);
    let mut microseconds: u64 = 1_760_000_000_000_000;
    let mut text = String::new();
    while text.len() < TEXT_BYTES {
        microseconds += random.random_range(0..2000);
        text += &event(microseconds, &mut random);
    }
    text
}

fn event(microseconds: u64, random: &mut StdRng) -> String {
    let (level, status, message) = pick(OUTCOMES, random);
    let service = pick(SERVICES, random);
    let region = pick(REGIONS, random);
    let method = pick(METHODS, random);
    let resource = pick(RESOURCES, random);
    let country = pick(COUNTRIES, random);
    let agent = pick(AGENTS, random);
    let replica = random.random_range(0..8);
    let [trace, request, session]: [u128; 3] = random.random();
    let [span, parent]: [u64; 2] = random.random();
    let item = random.random_range(1..100_000);
    let user = random.random_range(1..1_000_000);
    let [network, host]: [u8; 2] = random.random();
    let bytes = random.random_range(100..20_000);
    let duration: f32 = random.random_range(0.5..250.0);
    format!(
        "{{\"timestamp\":{microseconds},\"level\":\"{level}\",\"message\":\"{message}\",\
         \"trace_id\":\"{trace:032x}\",\"span_id\":\"{span:016x}\",\"parent_id\":\"{parent:016x}\",\
         \"service\":{{\"name\":\"{service}\",\"instance\":\"{service}-{replica}\",\"environment\":\"production\",\"region\":\"{region}\"}},\
         \"http\":{{\"request_id\":\"{request:032x}\",\"method\":\"{method}\",\"path\":\"/api/v2/{resource}/{item}\",\
         \"status_code\":{status},\"response_bytes\":{bytes},\"duration_ms\":{duration:.1}}},\
         \"client\":{{\"user_id\":{user},\"address\":\"10.0.{network}.{host}\",\"country\":\"{country}\",\
         \"session\":\"{session:032x}\",\"user_agent\":\"{agent}\"}}}}\n"
    )
}

/// Earlier choices are more frequent, as some values are in real data.
fn pick<T: Copy>(choices: &[T], random: &mut StdRng) -> T {
    let last = random.random_range(0..choices.len());
    choices[random.random_range(0..=last)]
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn the_text_is_json_lines_that_all_differ() {
        let lines = Vec::from_iter(str::from_utf8(text()).unwrap().lines());
        for line in &lines[..100] {
            assert!(
                serde_json::from_str::<serde_json::Value>(line)
                    .unwrap()
                    .is_object()
            );
        }
        assert_eq!(lines.iter().collect::<HashSet<_>>().len(), lines.len());
    }

    #[test]
    fn no_body_repeats_within_4_mib_of_one_publisher_or_of_many() {
        for publishers in [1, 64] {
            let bodies = Bodies::new(1024, publishers as usize);
            let of_one =
                |publisher| (0..4096 / u64::from(publishers)).map(move |at| bodies.of(publisher, 7000 + at));
            assert_eq!(
                (0..publishers).flat_map(of_one).collect::<HashSet<_>>().len(),
                4096
            );
        }
    }
}
