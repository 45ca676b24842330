//! Checks the claims of a token whose signature is right.

use std::time::Duration;

use liftbridge_auth::{Identity, InvalidToken, Source, check_name};
use liftbridge_types::Timestamp;
use serde_json::Value;

use crate::config::OidcConfig;
use crate::remote::GROUPS_MAX;

/// The clocks of the issuer and the server may differ by this much.
const SKEW: Duration = Duration::from_secs(30);

/// The client, and the time from which its token is refused.
pub(super) fn identity(
    config: &OidcConfig,
    payload: &[u8],
    now: Timestamp,
) -> Result<(Identity, Timestamp), InvalidToken> {
    let claims: Value = serde_json::from_slice(payload).map_err(|_| InvalidToken::MALFORMED)?;
    let require = |holds: bool, reason| if holds { Ok(()) } else { Err(InvalidToken(reason)) };
    require(claims["iss"] == config.issuer.as_str(), "the token is from another issuer")?;
    let audiences = texts(&claims["aud"]).unwrap_or_default();
    require(audiences.contains(&config.audience), "the token is for another audience")?;
    let end = time(&claims["exp"]).ok_or(InvalidToken("the token has no `exp`"))?.plus(SKEW);
    require(now < end, InvalidToken::EXPIRED.0)?;
    let has_begun = claims["nbf"].is_null() || time(&claims["nbf"]).is_some_and(|start| start <= now.plus(SKEW));
    require(has_begun, "the token is not valid yet")?;
    // At many issuers, users can enter any address.
    let is_unverified = claims["email_verified"] == false || claims["email_verified"] == "false";
    require(config.claim != "email" || !is_unverified, "the token's `email` is not verified")?;
    let name = claim(&claims, &config.claim).as_str().filter(|name| !name.is_empty());
    let name = name.and_then(|name| check_name(&format!("{}{name}", Identity::OIDC_PREFIX)).ok());
    let name = name.ok_or(InvalidToken("the token has no valid name in the claim of `auth.oidc.claim`"))?;
    let are_left_out = config.groups.as_ref().is_some_and(|name| is_left_out(&claims, name));
    require(!are_left_out, InvalidToken::GROUPS_LEFT_OUT.0)?;
    let groups = config.groups.as_ref().map_or(Some(Vec::new()), |name| texts(claim(&claims, name)));
    let groups = groups.ok_or(InvalidToken("the token's groups are not texts"))?;
    require(groups.len() <= GROUPS_MAX, "the token has too many groups: the limit is 256. Let its issuer send fewer")?;
    Ok((Identity { source: Source::Oidc, name, groups: groups.into() }, end))
}

/// The claim of this name, or else that of a path such as `realm_access.roles`.
fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |inner, part| &inner[part]))
}

/// Whether the token says that the claim with the groups has values which are not in it.
fn is_left_out(claims: &Value, name: &str) -> bool {
    // OpenID Connect Core 5.6.2 lists the claims that are kept elsewhere. A path may lead through one of them.
    let outermost = name.split('.').next().unwrap_or(name);
    let is_elsewhere = [name, outermost].iter().any(|name| !claims["_claim_names"][name].is_null());
    // Entra ID writes this in its implicit flow. It says nothing about another claim that is there, such as `roles`.
    let has_groups = claims["hasgroups"] == true || claims["hasgroups"] == "true";
    is_elsewhere || (has_groups && (name == "groups" || claim(claims, name).is_null()))
}

fn texts(claim: &Value) -> Option<Vec<String>> {
    match claim {
        Value::Null => Some(Vec::new()),
        Value::Array(items) => items.iter().map(|item| item.as_str().map(str::to_owned)).collect(),
        one => one.as_str().map(|text| vec![text.to_owned()]),
    }
}

fn time(claim: &Value) -> Option<Timestamp> {
    let since_1970 = Duration::try_from_secs_f64(claim.as_f64()?).ok()?;
    Some(Timestamp::from_nanos(0).plus(since_1970))
}
