//! What a path of the registry's API is about. A repository's name may have parts called `v2`, `blobs`,
//! `manifests` or `tags`, so only the path's end decides.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    Version,
    Catalog,
    Tags {
        repository: &'a str,
    },
    Manifest {
        repository: &'a str,
        reference: &'a str,
    },
    Blob {
        repository: &'a str,
        digest: &'a str,
    },
    /// Without an id, an upload begins.
    Upload {
        repository: &'a str,
        id: &'a str,
    },
    Referrers {
        repository: &'a str,
        digest: &'a str,
    },
}

impl<'a> Target<'a> {
    pub fn repository(self) -> Option<&'a str> {
        match self {
            Self::Version | Self::Catalog => None,
            Self::Tags { repository }
            | Self::Manifest { repository, .. }
            | Self::Blob { repository, .. }
            | Self::Upload { repository, .. }
            | Self::Referrers { repository, .. } => Some(repository),
        }
    }

    /// `path`: without percent-encoding.
    pub fn parse(path: &'a str) -> Option<Self> {
        let path = path.strip_prefix("/v2")?.trim_start_matches('/');
        match path {
            "" => return Some(Self::Version),
            "_catalog" => return Some(Self::Catalog),
            _ => {}
        }
        let (before, last) = path.rsplit_once('/')?;
        let (repository, kind) = before.rsplit_once('/')?;
        Some(match (kind, last) {
            ("blobs", "uploads") => Self::Upload { repository, id: "" },
            ("uploads", id) => {
                let repository = repository.strip_suffix("/blobs")?;
                Self::Upload { repository, id }
            }
            ("blobs", digest) => Self::Blob { repository, digest },
            ("manifests", reference) => Self::Manifest {
                repository,
                reference,
            },
            ("referrers", digest) => Self::Referrers { repository, digest },
            ("tags", "list") => Self::Tags { repository },
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_s_end_says_what_it_is_about() {
        for repository in [
            "app",
            "v2",
            "v2web",
            "v2/app",
            "v2ray/core",
            "manifests",
            "team/manifests/podinfo",
            "team/blobs/tool",
            "team/blobs/uploads",
            "tags/list",
            "a/referrers/b",
        ] {
            let digest = "sha256:0f";
            let upload = |id| Target::Upload { repository, id };
            let manifest = |reference| Target::Manifest {
                repository,
                reference,
            };
            for (end, target) in [
                ("tags/list", Target::Tags { repository }),
                ("manifests/1.0", manifest("1.0")),
                ("manifests/sha256:0f", manifest(digest)),
                ("manifests/list", manifest("list")),
                ("manifests/uploads", manifest("uploads")),
                ("blobs/sha256:0f", Target::Blob { repository, digest }),
                ("blobs/uploads", upload("")),
                ("blobs/uploads/", upload("")),
                ("blobs/uploads/17-3", upload("17-3")),
                (
                    "referrers/sha256:0f",
                    Target::Referrers { repository, digest },
                ),
            ] {
                let path = format!("/v2/{repository}/{end}");
                assert_eq!(Target::parse(&path), Some(target), "{path}");
            }
        }
        for (path, target) in [
            ("/v2", Some(Target::Version)),
            ("/v2/", Some(Target::Version)),
            ("/v2/_catalog", Some(Target::Catalog)),
            ("/v2/app", None),
            ("/v2/app/tags", None),
            ("/v2/app/tags/list/", None),
            ("/v2/app/uploads/17", None),
            ("/app/tags/list", None),
        ] {
            assert_eq!(Target::parse(path), target, "{path}");
        }
    }
}
