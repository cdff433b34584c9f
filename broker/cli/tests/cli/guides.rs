//! The page of the command line can be followed from its top. `dev/check/manual` runs the examples of the guides.

const CLI: &str = include_str!("../../../../docs/src/cli.md");

/// The arguments of the lines that run `felix`.
fn commands(page: &str) -> impl Iterator<Item = &str> {
    page.lines()
        .filter_map(|line| line.strip_prefix("felix "))
        .map(|line| line.split('#').next().unwrap().trim())
}

#[test]
fn the_page_of_the_command_line_creates_each_stream_before_it_uses_it() {
    let mut streams = Vec::new();
    for line in commands(CLI).flat_map(|line| line.split("| felix ")) {
        match Vec::from_iter(line.split(' '))[..] {
            ["streams", "create", name, ..] => streams.push(name),
            ["streams", "delete", name, ..] => streams.retain(|stream| *stream != name),
            [
                "subscriptions" | "groups",
                "reset" | "redrive" | "delete",
                name,
                ..,
            ]
            | [
                "publish" | "tail" | "request" | "reply" | "subscriptions" | "groups",
                name,
                ..,
            ] => {
                assert!(streams.contains(&name), "{line}");
            }
            _ => {}
        }
    }
    assert!(!streams.is_empty());
}
