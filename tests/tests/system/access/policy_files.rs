//! The Casbin files of the Go server, with client certificates.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::Signal;
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use super::*;

const MODEL: &str = "[request_definition]\nr = sub, obj, act\n[policy_definition]\np = sub, obj, act\n[policy_effect]\n\
                     e = some(where (p.eft == allow))\n[matchers]\nm = r.sub == p.sub && r.obj == p.obj && r.act == p.act\n";
const POLICY: &str = "p, client1, *, FetchMetadata\np, client1, foo, CreateStream\np, client1, foo, Subscribe\n";

type Authority = CertifiedIssuer<'static, KeyPair>;

/// A certificate with this common name, and its key.
fn issue(authority: &Authority, name: &str) -> [String; 2] {
    let (mut parameters, key) =
        (CertificateParams::new(["localhost".to_owned()]).unwrap(), KeyPair::generate().unwrap());
    parameters.distinguished_name.push(DnType::CommonName, name);
    [parameters.signed_by(&key, authority).unwrap().pem(), key.serialize_pem()]
}

async fn connect(server: &Server, authority: &Authority, name: &str, authorization: &str) -> Client {
    let [certificate, key] = issue(authority, name);
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authority.pem())).domain_name("localhost");
    let endpoint = Endpoint::from_shared(format!("https://{}", server.grpc)).unwrap();
    Client::over(
        endpoint.tls_config(tls.identity(Identity::from_pem(certificate, key))).unwrap().connect().await.unwrap(),
        authorization,
    )
}

#[tokio::test]
async fn the_files_alone_decide_and_a_reload_takes_only_a_file_without_mistakes() {
    let folder = TempDir::new().unwrap();
    let mut parameters = CertificateParams::new([]).unwrap();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
    let [certificate, key] = issue(&authority, "server");
    let mut options = Options::default().with_config("auth.superusers: [\"cert:ops\"]");
    for (setting, text) in [
        ("tls.cert", certificate.as_str()),
        ("tls.key", &key),
        ("tls.client.auth.ca", &authority.pem()),
        ("tls.client.authz.model", MODEL),
        ("tls.client.authz.policy", POLICY),
    ] {
        std::fs::write(folder.path().join(setting), text).unwrap();
        options.config.push(format!("{setting}: {}", folder.path().join(setting).display()));
    }
    let options = options.with_config("tls.client.auth.enabled: true").with_config("tls.client.authz.enabled: true");
    let server = Server::start_with(&folder.path().join("data"), &options).await;
    let (client, ops) =
        (connect(&server, &authority, "client1", "").await, connect(&server, &authority, "ops", "").await);
    client.api().create_stream(requests::stream("foo")).await.unwrap();
    let mut reading = client.subscribe("foo").await.unwrap();
    ops.add(&["allow client1 all stream:foo"]).await;
    assert_eq!(client.publish("foo").await, Code::PermissionDenied);
    assert_eq!(client.call("/liftbridge.v1.Admin/ClusterStatus", Vec::new()).await, Code::PermissionDenied);
    let join = wire::JoinConsumerGroupRequest {
        group_id: "g".into(),
        consumer_id: "c".into(),
        streams: vec!["foo".into()],
        ..Default::default()
    };
    client.api().join_consumer_group(join).await.unwrap();
    let with_wrong_password = connect(&server, &authority, "ops", &basic("ops", "wrong")).await;
    assert_eq!(with_wrong_password.publish("foo").await, Code::Unauthenticated, "the certificate does not count then");

    let reload = |policy: &str| {
        std::fs::write(folder.path().join("tls.client.authz.policy"), policy).unwrap();
        server.signal(Signal::HUP);
    };
    reload("p, client1, foo, Publish\np, client1, foo\n");
    server.stderr().line_with("line 2").await.unwrap();
    assert_eq!([client.publish("foo").await, code(client.subscribe("foo").await)], [Code::PermissionDenied, Code::Ok]);
    reload("p, client1, foo, Publish\n");
    assert_eq!(code(within("the end", reading.message()).await), Code::PermissionDenied);
    assert_eq!(client.publish("foo").await, Code::Ok);
}
