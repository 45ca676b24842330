//! Asks why a partition commits or does not. The partition's leader knows most. When it does not answer, any other
//! server can answer. About damaged or offline files, the client asks the servers that keep them.

use futures_util::future::join_all;
use liftbridge_proto::v1 as wire;
use liftbridge_types::PartitionId;
use tonic::Code;

use crate::admin::convert;
use crate::admin::{ExplainedPartition, ExplainedReplica, FENCED_TIMEOUT};
use crate::client::Client;
use crate::cluster::{Address, AdminClient, Read};
use crate::error::{CallError, ExplainError, PartitionName, RouteError};
use crate::retry::RetryFor;

impl Client {
    /// Explains why a partition commits or does not. The answer comes from the partition's leader. When there is no
    /// leader or it does not answer, any other broker says what it knows.
    ///
    /// # Errors
    /// When there is no such partition, or no broker answers.
    pub async fn explain_partition(
        &self,
        stream: &str,
        partition: PartitionId,
    ) -> Result<ExplainedPartition, ExplainError> {
        let mut tries = self.router().limits().tries(RetryFor::Brief);
        // The cached leader may be out of date. One more request does no harm: people call this, and not often.
        self.router().refresh(stream).await.map_err(ExplainError::Call)?;
        loop {
            let leader = match self.router().read_address(stream, partition, Read::Leader).await {
                Ok(leader) => leader,
                Err(RouteError::NoLeader(_)) => return self.explain_without_leader(stream, partition, None).await,
                Err(error) => return Err(error.into()),
            };
            let error = match self.explain_at(&leader, stream, partition, false).await {
                Err(ExplainError::Call(error)) => error,
                Err(other) => return Err(other),
                Ok(told) => return Ok(self.with_files_of_others(told, partition).await),
            };
            let moved = error.code == Code::FailedPrecondition && tries.go_on();
            if !(moved || error.retryable()) {
                return Err(ExplainError::Call(error));
            }
            if !moved {
                return self.explain_without_leader(stream, partition, Some((leader, error))).await;
            }
            tries.pause().await;
            self.router().refresh(stream).await.map_err(ExplainError::Call)?;
        }
    }

    /// Asks the other brokers when there is no leader, or when the `leader` failed with this error.
    async fn explain_without_leader(
        &self,
        stream: &str,
        partition: PartitionId,
        leader: Option<(Address, CallError)>,
    ) -> Result<ExplainedPartition, ExplainError> {
        let mut last = None;
        let is_leader = |address: &Address| leader.as_ref().is_some_and(|(leader, _)| leader == address);
        for address in self.router().cache().addresses().iter().filter(|address| !is_leader(address)) {
            match self.explain_at(address, stream, partition, true).await {
                Ok(told) => {
                    let told = self.with_files_of_others(told, partition).await;
                    return Ok(ExplainedPartition { leader_failure: leader.map(|(_, error)| error), ..told });
                }
                Err(error) => last = Some(error),
            }
        }
        Err(match (leader, last) {
            // There is no other broker to ask: the leader is the whole cluster.
            (Some((_, error)), _) => ExplainError::Call(error),
            (None, Some(error)) => error,
            (None, None) => RouteError::NoLeader(PartitionName::new(stream, partition)).into(),
        })
    }

    /// Adds the state of the files of the replicas that are out of sync, asking their own servers: a replica in
    /// trouble may be unable to report it to its leader. Without a leader's answer the client asks all replicas,
    /// because an administrator may have to choose one of them as leader.
    async fn with_files_of_others(&self, told: ExplainedPartition, partition: PartitionId) -> ExplainedPartition {
        let ask = async |replica: &ExplainedReplica| {
            let is_asked = !replica.in_sync || told.log.is_none();
            let address = self.router().cache().broker(&replica.id).filter(|_| is_asked)?;
            let asked = self.explain_at(&address, &told.stream, partition, true);
            let answer = tokio::time::timeout(FENCED_TIMEOUT, asked).await.ok()?.ok()?;
            (answer.answered_by == replica.id).then_some(answer)
        };
        let answers = join_all(told.replicas.iter().map(ask)).await;
        let replicas = told.replicas.into_iter().zip(answers).map(|(replica, answer)| {
            let (storage, own_end) = answer.map(|answer| (answer.storage, answer.own_log_end)).unzip();
            ExplainedReplica { storage, durable_end: replica.durable_end.or(own_end.flatten()), ..replica }
        });
        ExplainedPartition { replicas: replicas.collect(), ..told }
    }

    async fn explain_at(
        &self,
        address: &Address,
        stream: &str,
        partition: PartitionId,
        agreed_only: bool,
    ) -> Result<ExplainedPartition, ExplainError> {
        let (stream, partition_number) = (stream.to_owned(), partition.to_wire());
        let name = PartitionName::new(&stream, partition);
        let request = wire::ExplainPartitionRequest { stream, partition: partition_number, agreed_only };
        let call = self.router().call_at(address, request, |mut admin: AdminClient, request| async move {
            admin.explain_partition(request).await
        });
        let response = call.await.map_err(|error| match error.code {
            Code::NotFound => ExplainError::NotFound(name),
            _ => ExplainError::Call(error),
        })?;
        let told = convert::explained_partition(response);
        told.ok_or_else(|| ExplainError::Malformed { address: address.to_string() })
    }
}
