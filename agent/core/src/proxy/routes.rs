//! The requests with which a deploy and the proxy check what a site's visitors get.

use super::names::Place;
use super::site::Site;

/// A URL of a site, and how it is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub service: String,
    place: Place,
    /// The path and query of the request.
    pub path: String,
    /// The site has a password or an allow list.
    pub is_restricted: bool,
    /// An authentication service may answer instead of the site.
    pub has_forward_auth: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Status(u16),
    Timeout,
    /// The proxy itself did not answer, for this reason.
    NoProxy(String),
}

impl Response {
    /// Whether the status is below 500. A 404 or a login page also shows that the application works.
    pub fn is_good(&self) -> bool {
        matches!(self, Self::Status(..500))
    }
}

impl Route {
    /// Returns no route for a site that refuses all requests, or whose check is turned off.
    pub fn of(site: &Site) -> Vec<Self> {
        if site.skips_check || site.closed || site.stopped {
            return Vec::new();
        }
        let routes = site.places.iter().map(|place| Self {
            service: site.name.clone(),
            place: place.clone(),
            path: match site.check_path.as_deref() {
                Some(path) if place.has(without_query(path)) => path.to_owned(),
                path => format!("{}{}", place.path, path.unwrap_or("/")),
            },
            is_restricted: !site.allow.is_empty() || !site.logins.is_empty(),
            has_forward_auth: site.forward_auth.is_some(),
        });
        routes.collect()
    }

    /// Identifies the route, whichever path is requested.
    pub fn id(&self) -> String {
        self.place.to_string()
    }

    pub fn host(&self) -> String {
        self.place.host.replace('*', "swarmer-check")
    }

    /// The URL that is requested, without its query, which may have a token.
    pub fn url(&self) -> String {
        format!("https://{}{}", self.host(), without_query(&self.path))
    }

    /// The path to request after a response, if that is a redirect within this route.
    pub fn follow(&self, status: u16, location: &str) -> Option<String> {
        let origin = format!("https://{}", self.host());
        let path = location.trim_prefix(&origin);
        let path = path.split('#').next().unwrap_or(path);
        let is_plain = path.starts_with('/')
            && !path.starts_with("//")
            && path
                .chars()
                .all(|c| c.is_ascii_graphic() && !"<>`\"".contains(c));
        let is_own = is_plain && self.place.has(without_query(path));
        ((300..400).contains(&status) && is_own).then(|| path.to_owned())
    }
}

fn without_query(path: &str) -> &str {
    path.split('?').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(place: &str, check_path: Option<&str>) -> Route {
        let site = Site {
            places: vec![Place::parse(place).unwrap()],
            check_path: check_path.map(str::to_owned),
            ..Site::default()
        };
        Route::of(&site).remove(0)
    }

    #[test]
    fn the_request_stays_inside_its_route() {
        for (place, label, url) in [
            ("a.org", None, "https://a.org/"),
            (
                "*.a.org",
                Some("/up?key=x"),
                "https://swarmer-check.a.org/up",
            ),
            ("a.org/api", None, "https://a.org/api/"),
            ("a.org/api", Some("/health"), "https://a.org/api/health"),
            ("a.org/api", Some("/api/health"), "https://a.org/api/health"),
        ] {
            assert_eq!(route(place, label).url(), url);
        }
    }

    #[test]
    fn only_redirects_within_the_route_are_followed() {
        for (status, location, next) in [
            (302, "/app/en/#top", Some("/app/en/")),
            (
                301,
                "https://a.org/app/login?next=/",
                Some("/app/login?next=/"),
            ),
            (201, "/app/new", None),
            (302, "/other", None),
            (302, "//b.org/app/", None),
            (302, "https://a.org.b.org/app/", None),
            (302, "/app/two words", None),
        ] {
            let found = route("a.org/app", None).follow(status, location);
            assert_eq!(found.as_deref(), next, "{location}");
        }
    }
}
