//! The address of a store.

use std::{ffi::OsString, fmt, os::unix::ffi::OsStringExt as _, path::PathBuf, str::FromStr};

use object_store::path::Path;
use percent_encoding::percent_decode_str;

/// Where backups are, such as `s3://bucket/felix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    pub(super) service: Service,
    pub(super) bucket: String,
    /// Without slashes at its ends. For a folder it is the path as it was written.
    pub(super) prefix: String,
}

impl Location {
    /// The folder of a `file://` address. Programs write a space as `%20`, but a folder may have that very name too.
    pub(super) fn folder(&self) -> PathBuf {
        let written = PathBuf::from("/").join(&self.prefix);
        if written.exists() {
            return written;
        }
        PathBuf::from("/").join(OsString::from_vec(percent_decode_str(&self.prefix).collect()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    S3,
    Gcs,
    Azure,
    File,
}

impl Service {
    const ALL: [Self; 4] = [Self::S3, Self::Gcs, Self::Azure, Self::File];

    const fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Gcs => "gs",
            Self::Azure => "az",
            Self::File => "file",
        }
    }

    /// What to check if a call fails.
    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::S3 => {
                "check that the bucket exists, and AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL and AWS_ALLOW_HTTP"
            }
            Self::Gcs => "check that the bucket exists, and GOOGLE_SERVICE_ACCOUNT_KEY",
            Self::Azure => {
                "check that the container exists, AZURE_STORAGE_ACCOUNT_NAME, which a workload identity needs too, and AZURE_STORAGE_ACCOUNT_KEY or that identity's role"
            }
            Self::File => "check that the folder exists, can be written, and has space",
        }
    }
}

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let expected =
            "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER";
        let (scheme, rest) = text.trim().split_once("://").ok_or(expected)?;
        let service = Service::ALL
            .into_iter()
            .find(|service| service.scheme().eq_ignore_ascii_case(scheme));
        let service = service.ok_or(expected)?;
        let (mut bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_valid = if service == Service::File {
            if bucket.eq_ignore_ascii_case("localhost") {
                bucket = "";
            }
            // The system resolves the path, so the rules for the names of objects do not apply.
            bucket.is_empty() && rest.contains('/')
        } else {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
            !bucket.is_empty() && bucket.bytes().all(is_allowed) && Path::parse(prefix).is_ok()
        };
        if !is_valid {
            return Err(expected);
        }
        Ok(Self {
            service,
            bucket: bucket.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}://{}/{}", self.service.scheme(), self.bucket, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_read_as_people_write_it() {
        for (text, read) in [
            (" S3://my.bucket/a/b/\r\n", "s3://my.bucket/a/b"),
            ("gs://bucket", "gs://bucket/"),
            ("az://container/", "az://container/"),
            ("file:///mnt/my backups", "file:///mnt/my backups"),
            ("file://localhost/mnt", "file:///mnt"),
            ("file:////mnt//a/./../b/", "file:///mnt//a/./../b"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), read);
        }
        for wrong in [
            "",
            "bucket/felix",
            "/mnt",
            "s3://",
            "s3:///a",
            "s3://key:secret@b/a",
            "s3://b/../a",
            "file://mnt/a",
            "file://",
            "file://localhost",
            "https://b/a",
        ] {
            assert!(wrong.parse::<Location>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_folder_is_decoded_unless_it_exists_as_it_was_written() {
        let parent = tempfile::tempdir().unwrap();
        let url = format!("file://{}/my%20b%C3%BCro", parent.path().display());
        let location: Location = url.parse().unwrap();
        assert_eq!(location.folder(), parent.path().join("my büro"));
        std::fs::create_dir(parent.path().join("my%20b%C3%BCro")).unwrap();
        assert_eq!(location.folder(), parent.path().join("my%20b%C3%BCro"));
    }
}
