//! The bearer token of the admin API: kept in a file, read again when it changes, compared in constant time.

use std::{fs, io, path::PathBuf};

use arc_swap::ArcSwap;
use http::{HeaderMap, header};
use subtle::ConstantTimeEq;

/// Minimum length of a token in bytes.
const MIN_TOKEN_BYTES: usize = 16;

/// The token in use.
#[derive(Debug)]
pub struct AdminToken {
    path: PathBuf,
    current: ArcSwap<Vec<u8>>,
}

/// Why a token cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read.
    #[error("admin_token_file {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The token is too short.
    #[error(
        "admin_token_file {path} holds fewer than {MIN_TOKEN_BYTES} characters; write a random token there"
    )]
    TooShort {
        /// The file.
        path: PathBuf,
    },
}

impl AdminToken {
    /// Reads the file. Blocks.
    pub(crate) fn load(path: PathBuf) -> Result<Self, TokenError> {
        let token = read(&path)?;
        Ok(Self {
            path,
            current: ArcSwap::from_pointee(token),
        })
    }

    /// Reads the file again, and returns whether the token has changed. After an error the previous token stays in use. Blocks.
    pub(crate) fn reload(&self) -> Result<bool, TokenError> {
        let token = read(&self.path)?;
        let changed = token != **self.current.load();
        if changed {
            self.current.store(token.into());
        }
        Ok(changed)
    }

    /// Whether a request carries the token. Takes the same time for every wrong token of the same length.
    pub fn is_carried_by(&self, headers: &HeaderMap) -> bool {
        let value = headers
            .get(header::AUTHORIZATION)
            .map_or(&[][..], |value| value.as_bytes());
        let Some((scheme, token)) = value.split_first_chunk::<7>() else {
            return false;
        };
        scheme.eq_ignore_ascii_case(b"bearer ") && bool::from(token.ct_eq(&self.current.load()))
    }
}

fn read(path: &PathBuf) -> Result<Vec<u8>, TokenError> {
    let unreadable = |source| TokenError::File {
        path: path.clone(),
        source,
    };
    let bytes = fs::read(path).map_err(unreadable)?;
    let (text, _, false) = encoding_rs::UTF_8.decode(&bytes) else {
        return Err(unreadable(io::Error::other(
            "it is not text in UTF-8; write a random token there",
        )));
    };
    let token = text.as_bytes().trim_ascii();
    if token.len() < MIN_TOKEN_BYTES {
        return Err(TokenError::TooShort { path: path.clone() });
    }
    Ok(token.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn carried(token: &AdminToken, value: &str) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::AUTHORIZATION, value.parse().unwrap());
        token.is_carried_by(&headers)
    }

    #[test]
    fn only_the_token_in_use_is_taken_and_a_bad_file_changes_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        assert!(matches!(
            AdminToken::load(path.clone()),
            Err(TokenError::File { .. })
        ));
        fs::write(&path, "short\n").unwrap();
        assert!(matches!(
            AdminToken::load(path.clone()),
            Err(TokenError::TooShort { .. })
        ));
        fs::write(&path, "0123456789abcdef\n").unwrap();
        let token = AdminToken::load(path.clone()).unwrap();
        assert!(carried(&token, "Bearer 0123456789abcdef"));
        assert!(carried(&token, "bearer 0123456789abcdef"));
        for wrong in [
            "Bearer 0123456789abcdeF",
            "Bearer ",
            "Bearer",
            "Basic 0123456789abcdef",
            "0123456789abcdef",
        ] {
            assert!(!carried(&token, wrong), "{wrong}");
        }
        assert!(!token.is_carried_by(&HeaderMap::new()));
        assert!(!token.reload().unwrap());
        fs::write(&path, "").unwrap();
        assert!(token.reload().is_err());
        assert!(carried(&token, "Bearer 0123456789abcdef"));
        fs::write(&path, "another-token-here").unwrap();
        assert!(token.reload().unwrap());
        assert!(carried(&token, "Bearer another-token-here"));
        assert!(!carried(&token, "Bearer 0123456789abcdef"));
    }
}
