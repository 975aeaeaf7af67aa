//! vCenter's SOAP API (`/sdk`), the only one that returns the guest addresses of many machines in one
//! answer. Each call is only a few elements, so the XML is written by hand.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, COOKIE, HeaderName, HeaderValue, SET_COOKIE};
use hyper::{Request, Response, StatusCode};
use roxmltree::{Document, Node};
use tokio::sync::Mutex;

use super::client::VcenterClient;
use super::login::Login;
use crate::ProviderError;
use crate::request::one_line;

const LOGIN: &str = "logging in to vCenter";
const LOGOUT: &str = "logging out of vCenter";
const CONTENT: &str = "asking vCenter for its API services (RetrieveServiceContent)";
const SOAP_ACTION: HeaderName = HeaderName::from_static("soapaction");
/// The oldest supported version; newer ones answer in its format.
const API_VERSION: HeaderValue = HeaderValue::from_static("\"urn:vim25/6.7\"");

/// The fault in place of a property if the session has expired.
const EXPIRED: &str = ":type=\"NotAuthenticated\"";

pub(super) struct Soap {
    client: Arc<VcenterClient>,
    login: Arc<Login>,
    session: Mutex<Option<Arc<Session>>>,
}

pub(super) struct Session {
    cookie: HeaderValue,
    /// `SessionManager`.
    manager: String,
    /// `PropertyCollector`.
    pub(super) collector: String,
    /// `SearchIndex`.
    pub(super) index: String,
}

pub(super) struct Reply(String);

#[derive(Debug)]
pub(super) enum SoapError {
    Fault {
        call: &'static str,
        /// Its type, such as `ManagedObjectNotFound`.
        kind: String,
        message: String,
    },
    Other(ProviderError),
}

impl From<ProviderError> for SoapError {
    fn from(error: ProviderError) -> Self {
        Self::Other(error)
    }
}

impl From<SoapError> for ProviderError {
    fn from(error: SoapError) -> Self {
        let (call, kind, message) = match error {
            SoapError::Fault {
                call,
                kind,
                message,
            } => (call, kind, message),
            SoapError::Other(error) => return error,
        };
        let hint = match kind.as_str() {
            "InvalidLogin" => {
                Some("check user and password in `join`; the next login attempt is in five minutes")
            }
            "NoPermission" => Some("the account needs to read tags and virtual machines"),
            _ => None,
        };
        Self::Refused {
            call,
            message: one_line(&format!("{kind}: {message}")),
            hint,
        }
    }
}

impl Soap {
    pub(super) fn new(client: Arc<VcenterClient>, login: Arc<Login>) -> Self {
        Self {
            client,
            login,
            session: Mutex::new(None),
        }
    }

    /// Makes a call, whose element `body` writes for a session.
    pub(super) async fn call(
        &self,
        call: &'static str,
        body: impl Fn(&Session) -> String,
    ) -> Result<Reply, SoapError> {
        let session = self.session(None).await?;
        match self.send(call, body(&session), Some(&session.cookie)).await {
            Err(SoapError::Fault { kind, .. }) if kind == "NotAuthenticated" => {}
            answered => return Ok(answered?.1),
        }
        // It has expired, or vCenter was restarted.
        let session = self.session(Some(&session)).await?;
        let (_, reply) = self
            .send(call, body(&session), Some(&session.cookie))
            .await?;
        Ok(reply)
    }

    /// The present session, or a new one if there is none or it is the `expired` one.
    async fn session(&self, expired: Option<&Arc<Session>>) -> Result<Arc<Session>, SoapError> {
        let mut kept = self.session.lock().await;
        let usable =
            |session: &&Arc<Session>| expired.is_none_or(|expired| !Arc::ptr_eq(session, expired));
        if let Some(session) = kept.as_ref().filter(usable) {
            return Ok(Arc::clone(session));
        }
        *kept = None;
        let session = Arc::new(self.log_in().await?);
        *kept = Some(Arc::clone(&session));
        Ok(session)
    }

    pub(super) async fn log_out(&self) {
        if let Some(session) = self.session.lock().await.take() {
            let body = element("Logout", "SessionManager", &session.manager, "");
            let _ = self.send(LOGOUT, body, Some(&session.cookie)).await;
        }
    }

    async fn log_in(&self) -> Result<Session, SoapError> {
        let body = element(
            "RetrieveServiceContent",
            "ServiceInstance",
            "ServiceInstance",
            "",
        );
        let (_, content) = self.send(CONTENT, body, None).await?;
        let services = content.read(CONTENT, |answer| {
            let service = |name| {
                let found = answer.descendants().find(|n| n.tag_name().name() == name);
                found.and_then(|found| found.text()).map(str::to_owned)
            };
            let manager = service("sessionManager")?;
            Some((
                manager,
                service("propertyCollector")?,
                service("searchIndex")?,
            ))
        })?;
        let why = "it lists no services, so the host is not a vCenter";
        let (manager, collector, index) =
            services.ok_or_else(|| ProviderError::unreadable(CONTENT, why))?;
        let credentials = self.login.credentials(LOGIN).await?;
        let arguments = format!(
            "<userName>{}</userName><password>{}</password>",
            escape_xml(credentials.user.expose()),
            escape_xml(credentials.password.expose())
        );
        let body = element("Login", "SessionManager", &manager, &arguments);
        let head = match self.send(LOGIN, body, None).await {
            Ok((head, _)) => head,
            Err(fault @ SoapError::Fault { .. }) => {
                let wrong =
                    matches!(&fault, SoapError::Fault { kind, .. } if kind == "InvalidLogin");
                let error = ProviderError::from(fault);
                return Err(if wrong {
                    self.login.remember_refusal(credentials, error).into()
                } else {
                    error.into()
                });
            }
            Err(error) => return Err(error),
        };
        let cookie = cookie(&head)
            .ok_or_else(|| ProviderError::unreadable(LOGIN, "it has no session cookie"))?;
        Ok(Session {
            cookie,
            manager,
            collector,
            index,
        })
    }

    async fn send(
        &self,
        call: &'static str,
        body: String,
        cookie: Option<&HeaderValue>,
    ) -> Result<(Response<()>, Reply), SoapError> {
        let mut built = Request::post(self.client.uri("/sdk"))
            .header(CONTENT_TYPE, "text/xml; charset=utf-8")
            .header(SOAP_ACTION, API_VERSION);
        if let Some(cookie) = cookie {
            built = built.header(COOKIE, cookie);
        }
        let built = built.body(Bytes::from(envelope(&body)));
        let answer = self.client.send(call, built).await?;
        let (head, body) = answer.into_parts();
        let reply = Reply(String::from_utf8_lossy(&body).into_owned());
        match head.status {
            // With an expired session, properties are missing and the status is still 200.
            StatusCode::OK if reply.0.contains(EXPIRED) => Err(SoapError::Fault {
                call,
                kind: "NotAuthenticated".to_owned(),
                message: String::new(),
            }),
            StatusCode::OK => Ok((Response::from_parts(head, ()), reply)),
            StatusCode::INTERNAL_SERVER_ERROR => Err(reply.fault(call)),
            status => Err(ProviderError::Refused {
                call,
                message: status.to_string(),
                hint: status
                    .is_client_error()
                    .then_some("check that host= names a vCenter server"),
            }
            .into()),
        }
    }
}

impl Reply {
    pub(super) fn read<T>(
        &self,
        call: &'static str,
        found: impl FnOnce(Node<'_, '_>) -> T,
    ) -> Result<T, ProviderError> {
        let document = Document::parse(&self.0)
            .map_err(|error| ProviderError::unreadable(call, error.to_string()))?;
        Ok(found(document.root()))
    }

    fn fault(&self, call: &'static str) -> SoapError {
        let fault = self.read(call, |answer| {
            let message = child_text(answer, "faultstring").unwrap_or_default();
            let detail = answer
                .descendants()
                .find(|n| n.tag_name().name() == "detail");
            let kind = detail.and_then(|detail| detail.first_element_child());
            let kind = kind.map(|kind| kind.tag_name().name());
            let kind = kind.map(|kind| kind.trim_suffix("Fault"));
            kind.map(|kind| (kind.to_owned(), message))
        });
        match fault {
            Ok(Some((kind, message))) => SoapError::Fault {
                call,
                kind,
                message,
            },
            Ok(None) => ProviderError::unreadable(call, "a SOAP fault without a type").into(),
            Err(error) => SoapError::Other(error),
        }
    }
}

/// The text of the first element of this name below `node`.
pub(super) fn child_text(node: Node<'_, '_>, name: &str) -> Option<String> {
    let found = node.descendants().find(|n| n.tag_name().name() == name)?;
    found.text().map(|text| text.trim().to_owned())
}

/// A call's element: `arguments` is XML.
pub(super) fn element(call: &str, kind: &str, this: &str, arguments: &str) -> String {
    format!(
        "<{call} xmlns=\"urn:vim25\"><_this type=\"{kind}\">{}</_this>{arguments}</{call}>",
        escape_xml(this)
    )
}

/// A text between tags (XML 1.0 section 2.4).
pub(super) fn escape_xml(text: &str) -> String {
    let text = text.replace('&', "&amp;");
    text.replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

fn envelope(body: &str) -> String {
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><soapenv:Envelope \
         xmlns:soapenv=\"http://schemas.xmlsoap.org/soap/envelope/\" \
         xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\">\
         <soapenv:Body>{body}</soapenv:Body></soapenv:Envelope>"
    )
}

fn cookie(head: &Response<()>) -> Option<HeaderValue> {
    let set = head.headers().get_all(SET_COOKIE).iter();
    let mut set = set.filter_map(|cookie| cookie.to_str().ok());
    let session = set.find(|cookie| cookie.starts_with("vmware_soap_session"))?;
    let mut value = HeaderValue::from_str(session.split(';').next()?).ok()?;
    value.set_sensitive(true);
    Some(value)
}
