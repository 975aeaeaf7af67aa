//! An S3 bucket that has every image, too. Content lies where CNCF Distribution had it, and `images.json`
//! says what the repositories' tags mean.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http_body_util::BodyExt as _;
use hyper::{Request, Response};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::buffered::BufWriter;
use object_store::client::{
    ClientOptions, HttpClient as StoreClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::path::Path;
use object_store::{ObjectStore as _, ObjectStoreExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarmer_core::config::{S3, Secret, SecretError, SecretSource};
use swarmer_core::model::ClusterId;
use swarmer_core::model::url::{ParseError, Position, Url};
use swarmer_plan::outbound::advised;
use swarmer_plan::registry::{Digest, OldFile, Repository, blob_path};
use swarmer_runtime::http_client::{Cause, HttpClient, Proxies};
use tokio::io::{AsyncWriteExt as _, BufReader};

use super::takeover::{self, OldImage};
use crate::outbound;

const INDEX: &str = "images.json";
/// The size of an upload's parts, unless there would be too many. So much of each is in memory.
const PART: u64 = 8 << 20;
const MAX_PARTS: u64 = 10_000;
/// Read from the disk at once.
const PIECE: usize = 256 * 1024;
/// The addresses of an endpoint share this time, and Amazon's have eight.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// For one part or answer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Bucket {
    store: AmazonS3,
    root: Path,
    /// What it has, as far as this server knows, and how large that is.
    known: Mutex<BTreeMap<Digest, u64>>,
}

/// The registry's part of the cluster's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedIndex {
    /// Whose images these are.
    pub(super) cluster: ClusterId,
    pub(super) repositories: BTreeMap<String, Repository>,
}

impl Bucket {
    /// Sends nothing yet. `resolve` reads a secret from the place that the configuration names.
    pub fn new(
        s3: &S3,
        resolve: impl Fn(&SecretSource) -> Result<Secret, SecretError>,
    ) -> Result<Self, BucketError> {
        let mut builder = AmazonS3Builder::new()
            .with_http_connector(Connector {
                insecure: s3.skipverify,
            })
            .with_bucket_name(&s3.bucket)
            .with_region(&s3.region)
            .with_allow_http(true);
        let (endpoint, in_path) = address(s3)?;
        builder = builder.with_endpoint(endpoint);
        builder = builder.with_virtual_hosted_style_request(!in_path);
        if let (Some(id), Some(key)) = (&s3.accesskey, &s3.secretkey) {
            builder = builder
                .with_access_key_id(resolve(id)?.expose())
                .with_secret_access_key(resolve(key)?.expose());
        }
        if let Some(key) = &s3.keyid {
            builder = builder.with_sse_kms_encryption(key);
        } else if s3.encrypt {
            let encryption: AmazonS3ConfigKey = "aws_server_side_encryption".parse()?;
            builder = builder.with_config(encryption, "AES256");
        }
        let root = s3.rootdirectory.as_deref().unwrap_or_default();
        Ok(Self {
            store: builder.build()?,
            root: Path::parse(root.trim_matches('/')).map_err(object_store::Error::from)?,
            known: Mutex::default(),
        })
    }

    fn at(&self, name: &str) -> Path {
        name.split('/')
            .fold(self.root.clone(), |path, part| path.join(part))
    }

    pub(super) fn length(&self, digest: &Digest) -> Option<u64> {
        self.known.lock().get(digest).copied()
    }

    pub(super) fn has(&self, digest: &Digest) -> bool {
        self.length(digest).is_some()
    }

    /// Learns what it has. Returns when each was put there.
    pub(super) async fn list(&self) -> Result<BTreeMap<Digest, SystemTime>, object_store::Error> {
        let prefix = self.at("docker/registry/v2/blobs");
        let found: Vec<_> = self.store.list(Some(&prefix)).try_collect().await?;
        let mut sizes = BTreeMap::new();
        let mut times = BTreeMap::new();
        for object in found {
            if let Some(OldFile::Blob(digest)) = self.read_name(&object.location) {
                sizes.insert(digest.clone(), object.size);
                times.insert(digest, object.last_modified.into());
            }
        }
        *self.known.lock() = sizes;
        Ok(times)
    }

    fn read_name(&self, location: &Path) -> Option<OldFile> {
        let path = location.as_ref().strip_prefix(self.root.as_ref())?;
        OldFile::parse(path.trim_start_matches('/'))
    }

    /// Copies a file of this server's disk, with a single request if it is smaller than a part.
    pub(super) async fn put(&self, digest: &Digest, file: File) -> io::Result<()> {
        let location = self.at(&blob_path(digest));
        let length = file.metadata()?.len();
        let part = usize::try_from(part_size(length)).map_err(io::Error::other)?;
        let store = Arc::new(self.store.clone());
        let mut upload = BufWriter::with_capacity(store, location, part).with_max_concurrency(1);
        let mut file = BufReader::with_capacity(PIECE, tokio::fs::File::from_std(file));
        if let Err(error) = tokio::io::copy_buf(&mut file, &mut upload).await {
            // S3 keeps the parts of an unfinished upload, and each attempt would add more.
            let _ = upload.abort().await;
            return Err(error);
        }
        upload.shutdown().await?;
        self.known.lock().insert(digest.clone(), length);
        Ok(())
    }

    pub(super) async fn get(
        &self,
        digest: &Digest,
    ) -> Result<BoxStream<'static, object_store::Result<bytes::Bytes>>, object_store::Error> {
        let found = self.store.get(&self.at(&blob_path(digest))).await?;
        Ok(found.into_stream())
    }

    pub(super) async fn delete(&self, digest: &Digest) -> Result<(), object_store::Error> {
        self.known.lock().remove(digest);
        self.store.delete(&self.at(&blob_path(digest))).await
    }

    /// `None`: it has none yet.
    pub(super) async fn index(&self) -> Result<Option<SavedIndex>, BucketError> {
        let found = match self.store.get(&self.at(INDEX)).await {
            Ok(found) => found.bytes().await?,
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        Ok(Some(serde_json::from_slice(&found)?))
    }

    pub(super) async fn put_index(&self, index: &SavedIndex) -> Result<(), BucketError> {
        self.put_file(INDEX, serde_json::to_vec(index)?).await
    }

    pub(crate) async fn put_file(&self, name: &str, content: Vec<u8>) -> Result<(), BucketError> {
        self.store.put(&self.at(name), content.into()).await?;
        Ok(())
    }

    /// The images that CNCF Distribution has stored here.
    pub(super) async fn old_images(&self) -> Result<Vec<OldImage>, BucketError> {
        let prefix = self.at("docker/registry/v2/repositories");
        let found: Vec<_> = self.store.list(Some(&prefix)).try_collect().await?;
        let mut files = Vec::new();
        let mut tags = Vec::new();
        for object in found {
            match self.read_name(&object.location) {
                Some(tag @ OldFile::Tag { .. }) => {
                    let link = self.store.get(&object.location).await?.bytes().await?;
                    let means = Digest::parse(String::from_utf8_lossy(&link).trim());
                    tags.extend(means.map(|means| (tag, means)));
                }
                Some(file) => files.push(file),
                None => {}
            }
        }
        Ok(takeover::images(&files, &tags))
    }
}

/// The endpoint, and whether the bucket is in the path and not a part of the endpoint's name.
fn address(s3: &S3) -> Result<(String, bool), ParseError> {
    if let Some(endpoint) = &s3.regionendpoint {
        let scheme = match (endpoint.contains("://"), s3.secure) {
            (true, _) => "",
            (false, Some(false)) => "http://",
            (false, Some(true) | None) => "https://",
        };
        let url = Url::parse(&format!("{scheme}{endpoint}"))?;
        // S3 has no use for a login, and errors would show it.
        let address = url[Position::BeforeHost..].trim_end_matches('/');
        return Ok((format!("{}://{address}", url.scheme()), true));
    }
    let bucket = &s3.bucket;
    let region = &s3.region;
    let host = format!("s3.{region}.{}", swarmer_clouds::aws::domain(region));
    // Amazon's certificates are for one label before that.
    let is_label = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let in_path = s3.forcepathstyle || !bucket.chars().all(is_label);
    Ok(if in_path {
        (format!("https://{host}"), true)
    } else {
        (format!("https://{bucket}.{host}"), false)
    })
}

/// For a file of this length.
fn part_size(length: u64) -> u64 {
    length.div_ceil(MAX_PARTS).max(PART)
}

#[derive(Debug, thiserror::Error)]
pub enum BucketError {
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error(transparent)]
    Store(#[from] object_store::Error),
    #[error("`regionendpoint` is not a valid URL: {0}")]
    Endpoint(#[from] ParseError),
    #[error("{INDEX} in the bucket is damaged: {0}")]
    Index(#[from] serde_json::Error),
}

/// The agent's own HTTP client. That of `object_store` has other proxy rules, and its errors would name no remedy.
#[derive(Clone, Copy, Debug)]
struct Connector {
    /// Accepts any certificate.
    insecure: bool,
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<StoreClient> {
        Ok(StoreClient::new(*self))
    }
}

impl Connector {
    async fn exchange(self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut client = HttpClient::new()
            .with_timeouts(CONNECT_TIMEOUT, TRANSFER_TIMEOUT)
            .with_proxies(Arc::new(Proxies::from_environment()));
        if self.insecure {
            client = client.with_tls(swarmer_runtime::pki::tls::any_server_config());
        }
        let (parts, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let answer = client.open(Request::from_parts(parts, body)).await;
        let answer = answer.map_err(|error| {
            let text = advised(&error.to_string(), outbound::advice(&error));
            let kind = match error.cause {
                Cause::AnswerTimeout(_) => HttpErrorKind::Timeout,
                _ => HttpErrorKind::Connect,
            };
            HttpError::new(kind, io::Error::other(text))
        })?;
        let (parts, body) = answer.into_parts();
        let body = body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error));
        Ok(Response::from_parts(parts, HttpResponseBody::new(body)))
    }
}

impl HttpService for Connector {
    fn call<'s, 'a>(
        &'s self,
        request: HttpRequest,
    ) -> BoxFuture<'a, Result<HttpResponse, HttpError>>
    where
        's: 'a,
        Self: 'a,
    {
        Box::pin(self.exchange(request))
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::config::{Config, Storage};

    use super::*;

    fn s3(keys: &str) -> S3 {
        let text = format!(
            "stack: shop\ndc: prod\nname: s1\nrole: server\nexpect: 1\nadmin_network: 10.0.0.0/8\n\
             token: file:/t\nregistry: {{storage: {{s3: {{{keys}}}}}}}\n"
        );
        let config = Config::parse("swarmer.yaml", &text).unwrap();
        match config.registry.storage {
            Storage::S3(s3) => *s3,
            Storage::Filesystem(_) => panic!("{keys}"),
        }
    }

    #[test]
    fn a_bucket_s_address_has_a_valid_certificate() {
        for (keys, endpoint, in_path) in [
            (
                "bucket: shop, region: eu-west-1",
                "https://shop.s3.eu-west-1.amazonaws.com",
                false,
            ),
            (
                "bucket: images.example.com, region: eu-west-1",
                "https://s3.eu-west-1.amazonaws.com",
                true,
            ),
            (
                "bucket: Old_Name, region: us-east-1",
                "https://s3.us-east-1.amazonaws.com",
                true,
            ),
            (
                "bucket: shop, region: eu-west-1, forcepathstyle: true",
                "https://s3.eu-west-1.amazonaws.com",
                true,
            ),
            (
                "bucket: shop, region: cn-north-1",
                "https://shop.s3.cn-north-1.amazonaws.com.cn",
                false,
            ),
            (
                "bucket: shop, region: eusc-de-east-1",
                "https://shop.s3.eusc-de-east-1.amazonaws.eu",
                false,
            ),
            (
                "bucket: shop, region: x, regionendpoint: \"s3.lan:9000\"",
                "https://s3.lan:9000",
                true,
            ),
            (
                "bucket: shop, region: x, secure: false, regionendpoint: s3.lan",
                "http://s3.lan",
                true,
            ),
            (
                "bucket: shop, region: x, regionendpoint: \"http://u:secret@s3.lan\"",
                "http://s3.lan",
                true,
            ),
        ] {
            assert_eq!(
                address(&s3(keys)).unwrap(),
                (endpoint.to_owned(), in_path),
                "{keys}"
            );
        }
    }

    #[test]
    fn an_upload_has_no_more_parts_than_amazon_takes() {
        const LARGEST: u64 = 5 << 40;
        for length in [
            0,
            PART,
            PART * MAX_PARTS,
            PART * MAX_PARTS + 1,
            100_000_000_007,
            LARGEST,
        ] {
            let part = part_size(length);
            assert!(
                part >= PART && length.div_ceil(part) <= MAX_PARTS,
                "{length}: {part}"
            );
        }
        assert_eq!(part_size(PART * MAX_PARTS), PART);
    }
}
