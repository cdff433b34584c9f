//! Takes the keys out of a bucket's listing that the library cannot represent, such as those with a control character or an empty
//! segment. No backup has such a key, but the library would refuse the whole page, and so hide where the next one begins.

use object_store::path::Path;
use quick_xml::{Reader, escape::unescape, events::Event};

/// Whether a request with this query lists objects, in S3 and Google's store or in Azure.
pub(super) fn is_listing(query: &str) -> bool {
    query
        .split('&')
        .any(|pair| ["list-type=2", "comp=list"].contains(&pair))
}

/// The page without the entries of such keys. `None` if it is no XML, which the library then reports.
pub(super) fn remove(page: &str) -> Option<String> {
    // Azure begins with a byte order mark, which the reader's positions do not count.
    let page = page.trim_start_matches('\u{feff}');
    let mut reader = Reader::from_str(page);
    let mut kept = String::new();
    loop {
        let start = reader.buffer_position() as usize;
        let event = reader.read_event().ok()?;
        if event == Event::Eof {
            return Some(kept);
        }
        let mut is_kept = true;
        if let Event::Start(tag) = event
            && matches!(tag.name().as_ref(), "Contents" | "Blob")
        {
            let inner = reader.read_to_end(tag.name()).ok()?;
            is_kept = !has_foreign_key(page.get(inner.start as usize..inner.end as usize)?);
        }
        if is_kept {
            kept += page.get(start..reader.buffer_position() as usize)?;
        }
    }
}

fn has_foreign_key(entry: &str) -> bool {
    let Some((_, rest)) = entry.split_once("<Key>").or_else(|| entry.split_once("<Name>")) else {
        return false;
    };
    let key = rest.split('<').next().unwrap_or_default();
    !unescape(key).is_ok_and(|key| Path::parse(key).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keys_that_the_library_refuses_are_removed() {
        for (entry, key) in [("Contents", "Key"), ("Blob", "Name")] {
            let page = |names: &[&str]| {
                let row = |name| format!("<{entry}><{key}>{name}</{key}><Size>1</Size></{entry}>");
                let rows = String::from_iter(names.iter().map(row));
                format!("<?xml version=\"1.0\"?>\n<List> <Prefix/>{rows}<Next>a&amp;b</Next></List>")
            };
            let listed = page(&[
                "a/Icon&#13;",
                "é&#39;s/1",
                "a/Icon\r",
                "a//b",
                "a/../b",
                "a/&#x0;",
                "a/2",
            ]);
            for mark in ["", "\u{feff}"] {
                assert_eq!(
                    remove(&format!("{mark}{listed}")),
                    Some(page(&["é&#39;s/1", "a/2"]))
                );
            }
        }
    }
}
