//! Passwords, SCRAM and tokens.

use liftbridge_auth::{ScramClient, ScramHash};
use liftbridge_proto::v1::SaslMessage;
use liftbridge_proto::v1::auth_client::AuthClient;
use rustix::process::Signal;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;

/// One call of `Authenticate` or `ChangePassword`.
struct Exchange(UnboundedSender<SaslMessage>, Streaming<SaslMessage>);

impl Exchange {
    async fn open(server: &Server, changes_password: bool) -> Self {
        let (sender, messages) = unbounded_channel();
        let (mut auth, messages) =
            (AuthClient::new(Client::with(server, "").await.0), UnboundedReceiverStream::new(messages));
        let answers =
            if changes_password { auth.change_password(messages).await } else { auth.authenticate(messages).await };
        Self(sender, answers.unwrap().into_inner())
    }

    async fn say(&mut self, mechanism: &str, data: String) -> Result<SaslMessage, Status> {
        self.0
            .send(SaslMessage { mechanism: mechanism.to_owned(), data: data.into(), ..SaslMessage::default() })
            .unwrap();
        Ok(within("an answer", self.1.message()).await?.unwrap_or_default())
    }

    /// Returns the token.
    async fn scram(&mut self, hash: ScramHash, user: &str, password: &str) -> Result<String, Status> {
        let (mut client, first) = ScramClient::begin(hash, user, "nonce");
        let challenge = self.say(hash.mechanism(), first).await?;
        let last = self.say("", client.prove(&Password::new(password).unwrap(), &challenge.data).unwrap()).await?;
        client.finish(&last.data).unwrap();
        Ok(last.token)
    }
}

pub(super) async fn bearer(server: &Server, user: &str) -> String {
    format!(
        "Bearer {}",
        Exchange::open(server, false).await.scram(ScramHash::Sha256, user, &password(user)).await.unwrap()
    )
}

/// The salt and the iteration count that a server gives for a name.
pub(super) async fn salt(server: &Server, user: &str) -> String {
    let challenge = Exchange::open(server, false).await.say("SCRAM-SHA-256", format!("n,,n={user},r=a")).await.unwrap();
    String::from_utf8_lossy(&challenge.data).split_once(',').unwrap().1.to_owned()
}

#[tokio::test]
async fn each_mechanism_gives_a_token_that_ends_with_the_password() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow ada read,write stream:orders"]).await;
    let plain =
        Exchange::open(&server, false).await.say("PLAIN", format!("\0ada\0{}", password("ada"))).await.unwrap().token;
    let scram = Exchange::open(&server, false).await.scram(ScramHash::Sha512, "ada", &password("ada")).await.unwrap();
    let mut clients = vec![Client::of(&server, "ada").await];
    for authorization in [format!("Bearer {plain}"), format!("Bearer {scram}"), bearer(&server, "ada").await] {
        clients.push(Client::with(&server, &authorization).await);
    }
    let mut subscriptions = Vec::new();
    for client in &clients {
        assert_eq!(client.publish("secret").await, Code::PermissionDenied);
        subscriptions.push(client.subscribe("orders").await.unwrap());
    }
    let mut change = Exchange::open(&server, true).await;
    assert_eq!(change.scram(ScramHash::Sha256, "ada", &password("ada")).await.unwrap(), "");
    change.say("", verifiers("new")).await.unwrap();
    for (client, mut subscription) in clients.iter().zip(subscriptions) {
        assert_eq!(code(within("the end", subscription.message()).await), Code::Unauthenticated);
        assert_eq!(client.publish("orders").await, Code::Unauthenticated);
    }
    assert_eq!(Client::with(&server, &basic("ada", "new")).await.publish("orders").await, Code::Ok);
}

#[tokio::test]
async fn a_subscription_ends_when_its_token_expires() {
    let (server, _root, _data) = guarded(enforcing().with_config("auth.token.lifetime: 4s")).await;
    let root = Client::with(&server, &bearer(&server, "root").await).await;
    let ended = async { root.subscribe("orders").await?.message().await };
    assert_eq!(within("the end", ended).await.unwrap_err().message(), "the token has expired");
    assert_eq!(root.publish("orders").await, Code::Unauthenticated);
}

#[tokio::test]
async fn failed_logins_look_alike_and_get_slower() {
    let (server, _root, _data) = guarded(enforcing()).await;
    let mut texts = Vec::new();
    for user in ["ada", "eve"] {
        let (began, client) = (Instant::now(), Client::with(&server, &basic(user, "wrong")).await);
        texts.push(client.subscribe("orders").await.unwrap_err().to_string());
        for hash in [ScramHash::Sha256, ScramHash::Sha512] {
            texts.push(Exchange::open(&server, false).await.scram(hash, user, "wrong").await.unwrap_err().to_string());
        }
        assert!(began.elapsed().as_millis() >= 100 + 200 + 400);
    }
    assert!(
        texts.iter().all(|text| *text == texts[0] && text.contains("the name or the password is wrong")),
        "{texts:#?}"
    );
    assert_eq!(salt(&server, "eve").await.len(), salt(&server, "ada").await.len());
    assert_ne!(salt(&server, "eve").await, salt(&server, "eva").await);
    assert_eq!(Client::of(&server, "ada").await.publish("orders").await, Code::PermissionDenied, "the login works");
}

#[tokio::test]
async fn a_user_that_leaves_the_file_is_logged_out_and_a_bad_file_changes_nothing() {
    let folder = TempDir::new().unwrap();
    let (file, line) = (folder.path().join("users"), |user| format!("{user}:{}\n", verifiers(&password(user))));
    std::fs::write(&file, line("carl")).unwrap();
    let options =
        enforcing().with_config("auth.stores: [agreed, file]").with_config(format!("auth.file: {}", file.display()));
    let (server, root, _data) = guarded(options).await;
    root.add(&["allow everybody read stream:orders"]).await;
    let carl = Client::with(&server, &bearer(&server, "carl").await).await;
    std::fs::write(&file, format!("{}dora:plain-s3cret\n", line("dora"))).unwrap();
    server.signal(Signal::HUP);
    server.stderr().line_with("users not reloaded").await.unwrap();
    let mut reading = carl.subscribe("orders").await.unwrap();
    std::fs::write(&file, line("dora")).unwrap();
    server.signal(Signal::HUP);
    assert_eq!(code(within("the end", reading.message()).await), Code::Unauthenticated);
    Client::of(&server, "dora").await.subscribe("orders").await.unwrap();
    let log = server.stderr().so_far();
    assert!(log.contains("line 2") && !log.contains(PASSWORD_END), "{log}");
}
