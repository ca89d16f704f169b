//! Settings for S3, from the environment variables and files that the AWS tools use.

mod credentials;
mod process;
mod profile;
mod signer;
mod source;

use std::sync::Arc;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use url::Url;

use self::credentials::Services;
use self::profile::Profile;
pub(super) use self::signer::Signer;
use self::source::Source;
use super::environment::{base, endpoint, variable};
use super::failure::Failure;
use super::http::{Dialect, Http};
use super::{renewal, retry};

pub(super) const ENDPOINT: &str = "AWS_ENDPOINT_URL";
const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";

const NO_CREDENTIALS: &str =
    "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them in ~/.aws/credentials";

/// The regions outside `amazonaws.com`, by the start of their names.
const DOMAINS: [(&str, &str); 2] = [("cn-", "amazonaws.com.cn"), ("eusc-", "amazonaws.eu")];

fn domain(region: &str) -> &'static str {
    DOMAINS.iter().find(|(start, _)| region.starts_with(start)).map_or("amazonaws.com", |(_, domain)| domain)
}

/// Returns AWS's own endpoint for `s3` or `sts`.
fn public_endpoint(service: &str, region: &str, is_fips: bool, is_dual_stack: bool) -> String {
    // The ordinary STS endpoints of GovCloud are its FIPS endpoints.
    let fips = if is_fips && !(service == "sts" && region.starts_with("us-gov-")) { "-fips" } else { "" };
    let dual_stack = if is_dual_stack && service == "s3" { ".dualstack" } else { "" };
    format!("https://{service}{fips}{dual_stack}.{region}.{}", domain(region))
}

/// Returns the endpoint of a service, and whether the user set it.
fn service_endpoint(profile: &Profile, service: &str, region: &str) -> Result<(Url, bool), String> {
    let is_ignored = profile.flag("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls")?;
    let custom = if is_ignored { None } else { profile.endpoint(service, ENDPOINT)? };
    let is_fips = profile.flag("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint")?;
    let is_dual_stack = profile.flag("AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint")?;
    let is_custom = custom.is_some();
    let url = custom.unwrap_or_else(|| public_endpoint(service, region, is_fips, is_dual_stack));
    Ok((endpoint(&format!("{} endpoint", service.to_uppercase()), &url)?, is_custom))
}

/// Puts the bucket into the host name if the addressing style asks for that, and returns whether it did.
fn address(url: &mut Url, bucket: &str, style: &str, is_custom: bool) -> Result<bool, String> {
    let is_virtual = match style {
        "virtual" => true,
        "path" => false,
        // A name with a dot would not match the wildcard certificate of AWS.
        "auto" => !is_custom && bucket.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'),
        _ => return Err(format!("invalid addressing_style {style:?}: expected auto, path or virtual")),
    };
    if is_virtual {
        let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
        let named = host.and_then(|host| url.set_host(Some(&host)).ok());
        named.ok_or("addressing_style virtual needs an endpoint with a host name; use path with an IP address")?;
    }
    Ok(is_virtual)
}

fn with_encryption(mut builder: AmazonS3Builder) -> Result<AmazonS3Builder, String> {
    const KMS: &[&str] = &["aws:kms", "aws:kms:dsse"];
    let kind = variable(ENCRYPTION).unwrap_or_default();
    let kinds: &[&str] = &["AES256", "aws:kms", "aws:kms:dsse", "sse-c"];
    for (name, kinds) in [
        (ENCRYPTION, kinds),
        ("AWS_SSE_KMS_KEY_ID", KMS),
        ("AWS_SSE_BUCKET_KEY_ENABLED", KMS),
        ("AWS_SSE_CUSTOMER_KEY_BASE64", &["sse-c"]),
    ] {
        let Some(value) = variable(name) else { continue };
        // The library would ignore a key without its kind, and store the backup without that encryption.
        if !kinds.contains(&kind.as_str()) {
            return Err(format!("{name} is set, so {ENCRYPTION} must be {}", kinds.join(" or ")));
        }
        builder = builder.with_config(name.to_lowercase().parse().map_err(|e| format!("{name}: {e}"))?, value);
    }
    Ok(builder)
}

pub(super) fn open(bucket: &str) -> Result<AmazonS3, String> {
    let profile = Profile::selected()?;
    let region = profile.setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region");
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c)) {
        return Err(format!("invalid region {region:?}: expected a name such as eu-west-1"));
    }
    let source = Source::choose(&profile)?;
    let checksums = profile.setting(&["AWS_REQUEST_CHECKSUM_CALCULATION"], "request_checksum_calculation");
    let wants_checksums = match checksums.map(|value| value.to_lowercase()).as_deref() {
        None | Some("when_supported") => true,
        Some("when_required") => false,
        Some(_) => return Err("request_checksum_calculation must be when_supported or when_required".to_owned()),
    };
    // With a checksum algorithm, S3 needs the customer's key to complete an upload, and the library does not send it.
    let has_customer_key = variable(ENCRYPTION).is_some_and(|kind| kind == "sse-c");
    let dialect = Dialect {
        no_credentials: NO_CREDENTIALS,
        needs_md5: wants_checksums && has_customer_key,
        has_conditional_completion: true,
        has_renewable_tokens: !matches!(source, Source::Environment(_)),
    };
    let http = Http::new(dialect, profile.setting(&["AWS_CA_BUNDLE"], "ca_bundle").as_deref())?;
    let (mut url, is_custom) = service_endpoint(&profile, "s3", &region)?;
    let style = profile.setting(&["AWS_S3_ADDRESSING_STYLE"], "addressing_style");
    let is_virtual = address(&mut url, bucket, style.as_deref().unwrap_or("auto"), is_custom)?;
    let sts = service_endpoint(&profile, "sts", &region)?.0;
    let services = Services { http: http.clone(), sts, region: region.clone() };
    let credentials = renewal::patient(Arc::new(services.provider(source)?));
    let http = http.signed_by(Signer { credentials: Arc::clone(&credentials), region: region.clone() });
    let builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region)
        .with_endpoint(base(&url))
        .with_virtual_hosted_style_request(is_virtual)
        .with_credentials(credentials)
        // Some compatible services cannot delete in bulk.
        .with_disable_bulk_delete(true)
        .with_retry(retry::never())
        .with_http_connector(http);
    let builder =
        if wants_checksums && !has_customer_key { builder.with_checksum_algorithm(Checksum::SHA256) } else { builder };
    with_encryption(builder)?.build().map_err(|e| format!("cannot use the S3 settings: {}", Failure::from(e)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_has_the_endpoints_of_its_partition() {
        for (service, region, is_fips, is_dual_stack, host) in [
            ("s3", "eu-west-1", false, false, "s3.eu-west-1.amazonaws.com"),
            ("s3", "cn-north-1", false, false, "s3.cn-north-1.amazonaws.com.cn"),
            ("sts", "cn-north-1", false, true, "sts.cn-north-1.amazonaws.com.cn"),
            ("s3", "us-east-2", true, true, "s3-fips.dualstack.us-east-2.amazonaws.com"),
            ("sts", "us-gov-west-1", true, false, "sts.us-gov-west-1.amazonaws.com"),
        ] {
            assert_eq!(public_endpoint(service, region, is_fips, is_dual_stack), format!("https://{host}"));
        }
    }

    #[test]
    fn by_default_only_aws_gets_a_bucket_in_the_host_name() {
        for (bucket, is_custom, host) in
            [("zk", false, "zk.s3.test"), ("z.k", false, "s3.test"), ("ZK", false, "s3.test"), ("zk", true, "s3.test")]
        {
            let mut url = Url::parse("https://s3.test").unwrap();
            assert_eq!(address(&mut url, bucket, "auto", is_custom), Ok(host != "s3.test"));
            assert_eq!(url.host_str(), Some(host));
        }
    }
}
