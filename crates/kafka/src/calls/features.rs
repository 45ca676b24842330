//! Kafka's features, and `UpdateFeatures`. Their versions follow from the cluster's feature level.

use liftbridge_auth::Action;
use liftbridge_broker::{CONSUMER_GROUPS_LEVEL, QUEUES_LEVEL, TRANSACTIONS_LEVEL};
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::update_features::{FeatureResult, FeatureUpdate, Request, Response};

use crate::failure::Failure;
use crate::session::Client;
use crate::supported_apis::SupportedApis;

/// A feature that has this version from a feature level on.
pub(super) struct Feature {
    pub(super) name: &'static str,
    pub(super) lowest: i16,
    pub(super) version: i16,
    level: u32,
}

/// Kafka's number for 4.4, whose requests the listener has. Consoles show it as the cluster's version.
const RELEASE_NUMBER: i16 = 33;

const FEATURES: [Feature; 4] = [
    Feature { name: "group.version", lowest: 0, version: 1, level: CONSUMER_GROUPS_LEVEL },
    Feature { name: "metadata.version", lowest: RELEASE_NUMBER, version: RELEASE_NUMBER, level: QUEUES_LEVEL },
    Feature { name: "share.version", lowest: 0, version: 2, level: QUEUES_LEVEL },
    // By this one, Java's client and franz-go choose the second generation of transactions.
    Feature { name: "transaction.version", lowest: 0, version: 2, level: TRANSACTIONS_LEVEL },
];

pub(super) fn of(offer: SupportedApis) -> impl Iterator<Item = &'static Feature> {
    FEATURES.iter().filter(move |feature| offer.level >= feature.level)
}

/// Succeeds if the features have these versions already. So a script that turns them on works.
pub(super) async fn update(client: &Client, request: Request, _version: i16) -> Response {
    let check = |FeatureUpdate { feature, max_version_level, .. }: &FeatureUpdate| {
        let present = of(SupportedApis::of(client.broker())).find(|it| it.name == feature).map_or(0, |it| it.version);
        let text = format!(
            "`{feature:.100}` stays at version {present}: features follow the cluster's feature level, which \
             `liftbridge-admin cluster upgrade finalize` raises"
        );
        (*max_version_level == present).then_some(()).ok_or(Failure::new(ErrorCode::INVALID_UPDATE_VERSION, text))
    };
    let allowed = client.ask_for(Need::on_cluster(Action::MaintainCluster));
    let outcome = allowed.and_then(|_| request.feature_updates.iter().try_for_each(check));
    let (error_code, error_message) = Failure::fields(&outcome);
    let updates = request.feature_updates.into_iter().filter(|_| outcome.is_ok());
    let results = updates.map(|update| FeatureResult { feature: update.feature, ..FeatureResult::default() }).collect();
    Response { throttle_time_ms: 0, error_code, error_message, results }
}
