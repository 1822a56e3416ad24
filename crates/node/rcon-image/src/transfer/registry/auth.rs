//! Basic and bearer authorization (distribution.github.io/distribution/spec/auth/token, and `oauth` beside it).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use http_auth::{ChallengeRef, parse_challenges};
use rcon_types::go_json;
use reqwest::{
    Method, RequestBuilder, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE},
};
use serde::Deserialize;
use tokio::time::Instant;

use crate::{
    limits::{CHALLENGE_PREFIXES, TOKEN_BYTES},
    repository::Repository,
    transfer::{
        Credentials, RegistryError, TOKEN_USER,
        registry::{
            http::{Http, read_body},
            retry::Failed,
        },
    },
};

/// The life of a token that does not state one, by the specification.
const DEFAULT_TOKEN_LIFE_S: u64 = 60;
const LONGEST_TOKEN_LIFE_S: u64 = 24 * 3600;

/// What a token must allow: actions by resource. Empty for a login.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scopes(BTreeMap<String, BTreeSet<String>>);

/// How a registry wants requests to be authorized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    Basic,
    Bearer { service: TokenService, scopes: Scopes },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TokenService {
    realm: Url,
    name: Option<String>,
}

/// The credentials for one registry, its last challenge, and the tokens that answer it.
pub(super) struct Authorizer {
    credentials: Option<Credentials>,
    challenge: Option<Challenge>,
    /// By the scopes that we ask for: those that the registry's challenges have added.
    demanded: BTreeMap<Scopes, Scopes>,
    tokens: BTreeMap<Scopes, Token>,
    /// What the token service gave at a login, to be kept in place of the password.
    pub(super) identity_token: Option<String>,
}

struct Token {
    header: HeaderValue,
    renew_at: Instant,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    token: String,
    access_token: String,
    refresh_token: String,
    expires_in: u64,
}

impl Scopes {
    pub(super) fn pull(repository: &Repository) -> Self {
        Self::parse(&format!("repository:{}:pull", repository.path()))
    }

    pub(super) fn push(repository: &Repository) -> Self {
        Self::parse(&format!("repository:{}:pull,push", repository.path()))
    }

    pub(super) fn with(mut self, other: &Self) -> Self {
        for (resource, actions) in &other.0 {
            self.0.entry(resource.clone()).or_default().extend(actions.iter().cloned());
        }
        self
    }

    /// `TYPE:NAME:ACTION,…`, separated by spaces. A scope of another form, such as ECR's `aws`, is kept as it is.
    fn parse(text: &str) -> Self {
        let mut scopes = Self::default();
        for scope in text.split_whitespace() {
            let (resource, actions) = scope.rsplit_once(':').unwrap_or((scope, ""));
            let actions = actions.split(',').filter(|action| !action.is_empty()).map(str::to_owned);
            scopes.0.entry(resource.to_owned()).or_default().extend(actions);
        }
        scopes
    }

    fn texts(&self) -> Vec<String> {
        let text = |(resource, actions): (&String, &BTreeSet<String>)| match Vec::from_iter(actions.iter().map(String::as_str)).join(",") {
            actions if actions.is_empty() => resource.clone(),
            actions => format!("{resource}:{actions}"),
        };
        self.0.iter().map(text).collect()
    }
}

impl Challenge {
    /// The challenge of a response that we can answer; bearer rather than basic.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let values: Vec<_> = headers.get_all(WWW_AUTHENTICATE).iter().map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        let offered: Vec<_> = values.iter().flat_map(|value| well_formed_part(value)).collect();
        let bearer = offered.iter().filter(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer")).find_map(|challenge| {
            let parameter =
                |name: &str| challenge.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_unescaped());
            let service = TokenService { realm: parameter("realm")?.parse().ok()?, name: parameter("service") };
            Some(Self::Bearer { service, scopes: Scopes::parse(&parameter("scope").unwrap_or_default()) })
        });
        bearer.or_else(|| offered.iter().any(|challenge| challenge.scheme.eq_ignore_ascii_case("basic")).then_some(Self::Basic))
    }
}

/// The challenges of a header up to its first malformed parameter, as Docker reads them. Servers send realms that lack quotes or are not ASCII.
fn well_formed_part(header: &str) -> Vec<ChallengeRef<'_>> {
    let separators = header.match_indices([',', ' ']).map(|(position, _)| position).take(CHALLENGE_PREFIXES);
    let ends: Vec<usize> = separators.chain([header.len()]).collect();
    ends.into_iter().rev().find_map(|end| parse_challenges(&header[..end]).ok()).unwrap_or_default()
}

impl Authorizer {
    pub(super) fn new(credentials: Option<Credentials>) -> Self {
        Self { credentials, challenge: None, demanded: BTreeMap::new(), tokens: BTreeMap::new(), identity_token: None }
    }

    /// Takes note of the challenge to a request that had the header `sent`, and says whether another attempt may succeed.
    pub(super) fn accept(&mut self, challenge: Challenge, scopes: &Scopes, sent: Option<&HeaderValue>) -> bool {
        // Harbor refuses every token with a basic challenge, which must not turn the following requests away from its token service.
        let challenge = match (challenge, &self.challenge) {
            (Challenge::Basic, Some(Challenge::Bearer { service, .. })) if sent.is_some() => {
                Challenge::Bearer { service: service.clone(), scopes: self.demanded.get(scopes).cloned().unwrap_or_default() }
            }
            (other, _) => other,
        };
        let has_fixed_token = self.credentials.as_ref().is_some_and(|credentials| credentials.user.is_empty());
        let may_succeed = match &challenge {
            Challenge::Bearer { scopes: demanded, .. } if !has_fixed_token => {
                // A login must name no repository, whatever the challenge suggests: many services check the password only then.
                if !scopes.0.is_empty() {
                    self.demanded.insert(scopes.clone(), demanded.clone());
                }
                // Another request may have renewed the token already.
                self.tokens.retain(|_, token| Some(&token.header) != sent);
                true
            }
            // The same password again would only count towards a lockout.
            _ => self.credentials.is_some() && sent.is_none(),
        };
        self.challenge = Some(challenge);
        may_succeed
    }

    /// The `Authorization` header for a request, with a new token if none is valid. None before the first challenge.
    pub(super) async fn header(&mut self, http: &Http, scopes: &Scopes) -> Result<Option<HeaderValue>, Failed> {
        let service = match (&self.challenge, &self.credentials) {
            (None, _) | (Some(Challenge::Basic), None) => return Ok(None),
            (_, Some(Credentials { user, secret })) if user.is_empty() => return Ok(Some(secret_header("Bearer", secret)?)),
            (Some(Challenge::Basic), Some(credentials)) => return Ok(Some(basic(credentials)?)),
            (Some(Challenge::Bearer { service, .. }), _) => service.clone(),
        };
        let scopes = self.demanded.get(scopes).cloned().unwrap_or_default().with(scopes);
        if let Some(token) = self.tokens.get(&scopes).filter(|token| Instant::now() < token.renew_at) {
            return Ok(Some(token.header.clone()));
        }
        let asked_at = Instant::now();
        let answer = service.fetch(http, self.credentials.as_ref(), &scopes).await?;
        let header = secret_header("Bearer", if answer.access_token.is_empty() { &answer.token } else { &answer.access_token })?;
        let life_s = if answer.expires_in == 0 { DEFAULT_TOKEN_LIFE_S } else { answer.expires_in.min(LONGEST_TOKEN_LIFE_S) };
        // Early, so that it is still valid when a slow request arrives.
        self.tokens.insert(scopes, Token { header: header.clone(), renew_at: asked_at + Duration::from_secs(life_s) / 2 });
        self.identity_token = Some(answer.refresh_token).filter(|token| !token.is_empty());
        Ok(Some(header))
    }
}

impl TokenService {
    async fn fetch(&self, http: &Http, credentials: Option<&Credentials>, scopes: &Scopes) -> Result<TokenResponse, Failed> {
        let asked = async {
            let response = http.follow(self.request(http, credentials, scopes)?).await?;
            let body = read_body(http.success(response).await?, TOKEN_BYTES).await?;
            // The parser's message could quote the token.
            let answer = go_json::from_slice::<TokenResponse>(&body).unwrap_or_default();
            if answer.token.is_empty() && answer.access_token.is_empty() {
                return Err(Failed::from(RegistryError::Other("the answer has no token".to_owned())));
            }
            Ok(answer)
        };
        asked.await.map_err(|Failed { error, retry }| Failed { error: error.of_token_service(self.realm.authority()), retry })
    }

    fn request(&self, http: &Http, credentials: Option<&Credentials>, scopes: &Scopes) -> Result<RequestBuilder, RegistryError> {
        let scopes = scopes.texts();
        let mut fields = vec![("client_id", "rcon".to_owned())];
        fields.extend(self.name.clone().map(|name| ("service", name)));
        let mut url = self.realm.clone();
        if let Some(Credentials { secret, .. }) = credentials.filter(|credentials| credentials.user == TOKEN_USER) {
            fields.extend([("grant_type", "refresh_token".to_owned()), ("refresh_token", secret.clone()), ("scope", scopes.join(" "))]);
            // A query is encoded as a form is.
            url.query_pairs_mut().clear().extend_pairs(fields);
            let request = http.request(Method::POST, self.realm.clone(), None).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            return Ok(request.body(url.query().unwrap_or_default().to_owned()));
        }
        fields.extend(credentials.map(|credentials| ("account", credentials.user.clone())));
        fields.extend(scopes.is_empty().then(|| ("offline_token", "true".to_owned())));
        fields.extend(scopes.into_iter().map(|scope| ("scope", scope)));
        url.query_pairs_mut().extend_pairs(fields);
        Ok(http.request(Method::GET, url, credentials.map(basic).transpose()?.as_ref()))
    }
}

fn basic(Credentials { user, secret }: &Credentials) -> Result<HeaderValue, RegistryError> {
    secret_header("Basic", &STANDARD.encode(format!("{user}:{secret}")))
}

fn secret_header(scheme: &str, secret: &str) -> Result<HeaderValue, RegistryError> {
    let mut header = HeaderValue::from_str(&format!("{scheme} {secret}"))
        .map_err(|_| RegistryError::Denied("the token contains characters that HTTP does not allow".to_owned()))?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn challenge(values: &[&'static str]) -> Option<Challenge> {
        Challenge::of(&values.iter().map(|value| (WWW_AUTHENTICATE, HeaderValue::from_static(value))).collect())
    }

    #[test]
    fn scopes_of_one_resource_are_merged() {
        let scopes = Scopes::parse("repository:a/b:push aws").with(&Scopes::parse("repository:a/b:pull repository:host:5000/c:pull"));
        assert_eq!(scopes.texts(), ["aws", "repository:a/b:pull,push", "repository:host:5000/c:pull"]);
    }

    #[test]
    fn a_bearer_challenge_is_preferred_to_a_basic_one() {
        let bearer = r#"bearer Realm="https://auth.test/token",service="a, b",scope="repository:a/b:pull,push""#;
        let service = TokenService { realm: "https://auth.test/token".parse().unwrap(), name: Some("a, b".to_owned()) };
        let expected = Challenge::Bearer { service, scopes: Scopes::parse("repository:a/b:push,pull") };
        assert_eq!(challenge(&[r#"Basic realm="x""#, bearer]), Some(expected));
        assert_eq!(challenge(&["Negotiate", r#"BASIC realm="x""#]), Some(Challenge::Basic));
        assert_eq!(challenge(&[r#"Bearer service="without a realm""#]), None);
    }

    #[test]
    fn a_challenge_counts_up_to_its_first_malformed_parameter() {
        let of = |text: &str| Challenge::of(&HeaderMap::from_iter([(WWW_AUTHENTICATE, HeaderValue::from_bytes(text.as_bytes()).unwrap())]));
        for basic in ["Basic realm=Registry Realm", r#"Basic realm="Geschützter Bereich""#, "Basic realm=https://r.test/"] {
            assert_eq!(of(basic), Some(Challenge::Basic), "{basic}");
        }
        let bearer = r#"Bearer realm="https://auth.test/token",service="a, b""#;
        assert!(of(bearer).is_some());
        for rest in [r#" scope="repository:a:pull""#, ",scope=repository:a:pull", r#",error_description="ungültig""#] {
            assert_eq!(of(&format!("{bearer}{rest}")), of(bearer), "{rest}");
        }
        assert_eq!(of(r#"Bearer realm="https://auth.test/ token"#), None);
    }

    #[test]
    fn a_token_that_is_refused_with_a_basic_challenge_is_renewed() {
        let mut authorizer = Authorizer::new(None);
        let (bearer, scopes) = (challenge(&[r#"Bearer realm="https://auth.test/token""#]).unwrap(), Scopes::parse("repository:a:pull"));
        assert!(authorizer.accept(bearer.clone(), &scopes, None));
        let header = HeaderValue::from_static("Bearer refused");
        authorizer.tokens.insert(scopes.clone(), Token { header: header.clone(), renew_at: Instant::now() });
        assert!(authorizer.accept(Challenge::Basic, &scopes, Some(&header)));
        assert_eq!(authorizer.challenge, Some(bearer));
        assert!(authorizer.tokens.is_empty());
    }

    #[test]
    fn a_refused_password_is_not_sent_again() {
        let credentials = Credentials { user: "ann".into(), secret: "wrong".into() };
        let mut authorizer = Authorizer::new(Some(credentials.clone()));
        assert!(authorizer.accept(Challenge::Basic, &Scopes::default(), None));
        assert!(!authorizer.accept(Challenge::Basic, &Scopes::default(), Some(&basic(&credentials).unwrap())));
        assert!(!Authorizer::new(None).accept(Challenge::Basic, &Scopes::default(), None));
    }

    #[test]
    fn a_login_ignores_the_scope_of_the_challenge() {
        let mut authorizer = Authorizer::new(None);
        let offered = challenge(&[r#"Bearer realm="https://auth.test/token",scope="repository:user/image:pull""#]).unwrap();
        assert!(authorizer.accept(offered, &Scopes::default(), None));
        assert!(authorizer.demanded.is_empty());
    }
}
