//! Implements a *runner*: a temporary worker inside the process of `wardroom run`, for a machine without a daemon.
//!
//! A runner joins the cluster with a runner token, holds the secret files of a single program, and leaves when that
//! program ends.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_api::{Method, TcpNet, v1};
use wardroom_ca::{CredentialError, JoinTls, KeyRequest, NodeTls, RunnerToken, SystemClock};
use wardroom_keys::{OsRandom, SecretBytes};

use crate::agent::{Agent, AgentDependencies, StartError};
use crate::config::AgentConfig;
use crate::executor::{Executors, FilesOnly, HeldFiles};
use crate::files::erase_after_kill::ErasureHelper;
use crate::files::{RootError, TmpfsFiles, choose_root};
use crate::manager_client::{self, CallFailure};
use crate::reads::{Watcher, process_start_time};
use crate::task::TaskTimings;

/// How long to wait for a manager to confirm that this temporary worker has left. If none does, the cluster removes the
/// worker anyway after a few missed heartbeats.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum RunnerError {
    #[error(transparent)]
    Call(#[from] CallFailure),
    #[error("the certificate from the manager cannot be used: {0}")]
    Certificate(#[from] CredentialError),
    #[error(transparent)]
    Root(#[from] RootError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("cannot start the process that erases the secrets after a crash: {0}")]
    ErasureHelper(#[source] std::io::Error),
    /// `error` is the text from the task's report.
    #[error("{error}")]
    TaskFailed { error: String },
}

/// A temporary worker that holds the secrets of one program. If it is dropped without [`Runner::leave`], the cluster
/// notices that it is gone only after several missed heartbeats.
pub struct Runner {
    agent: Agent,
    tls: NodeTls,
    managers: Vec<String>,
    held_files: watch::Receiver<Option<HeldFiles>>,
    erasure_helper: ErasureHelper,
}

impl Runner {
    /// Joins the cluster with the token, and starts the worker. `identity` is the identity token of a CI job.
    pub fn join(
        token: RunnerToken,
        identity: Option<SecretBytes>,
        hostname: String,
        version: String,
    ) -> BoxFuture<'static, Result<Self, RunnerError>> {
        Box::pin(async move {
            let key = KeyRequest::generate(&OsRandom);
            let message = v1::AdmitRequest {
                token: Some(v1::Confidential::new(token.join.text().expose().to_vec())),
                csr_pem: key.csr_pem.clone(),
                hostname: hostname.clone(),
                runs_tasks: true,
                version: version.clone(),
                identity: identity.map(|token| v1::Confidential::new(token.expose().to_vec())),
                ..v1::AdmitRequest::default()
            };
            let join_tls = JoinTls::new(token.join.pin(), Arc::new(SystemClock));
            // The pin in the token is the only check of the root certificate, so the callback accepts any root.
            let node = manager_client::join(&TcpNet, &join_tls, &token.managers, &message, |_| Ok(())).await?;
            // Wipe the tokens now, because they are no longer needed.
            drop((message, token.join));
            let tls = NodeTls::new(&node.roots_pem, &node.certificate_pem, &key.key, Arc::new(SystemClock))?;
            // Try the manager addresses from the token first. The addresses that the cluster advertises may not be
            // reachable from this machine.
            let mut managers = token.managers;
            managers.extend(node.managers);

            let erasure_helper = ErasureHelper::start(&node.node_id).map_err(RunnerError::ErasureHelper)?;
            let pid = std::process::id();
            let process = format!("{pid}:{}", process_start_time(pid).unwrap_or_default());
            let executor = Arc::new(FilesOnly { runner_process: Some(process), ..FilesOnly::default() });
            let held_files = executor.held_files.subscribe();
            let dependencies = AgentDependencies {
                random: Arc::new(OsRandom),
                net: Arc::new(TcpNet),
                files: Arc::new(TmpfsFiles::new(choose_root(&node.node_id)?)),
                executors: Executors { process: executor.clone(), files: executor, container: None },
                reads: Watcher::Kernel(None),
            };

            let config = AgentConfig {
                cluster_id: node.cluster_id,
                node_id: node.node_id,
                hostname,
                version,
                managers: managers.clone(),
                // A runner starts no processes of its own, and so needs no shim.
                shim: PathBuf::new(),
                timings: TaskTimings::default(),
                facts: [].into(),
            };
            let agent = Agent::start(config, tls.clone(), dependencies)?;
            Ok(Self { agent, tls, managers, held_files, erasure_helper })
        })
    }

    /// Calls a manager with this runner's certificate.
    pub async fn call<M: Method>(&self, message: &M) -> Result<M::Answer, CallFailure> {
        manager_client::call(&TcpNet, &self.tls, &self.managers, message).await
    }

    /// Waits until all secret files are written. Fails if the task fails first, for example because it cannot write
    /// them.
    pub async fn files(&mut self) -> Result<HeldFiles, RunnerError> {
        let complete_files = async { self.held_files.wait_for(Option::is_some).await.ok()?.clone() };
        tokio::select! {
            biased;
            Some(files) = complete_files => Ok(files),
            error = self.agent.task_failure() => Err(RunnerError::TaskFailed { error }),
        }
    }

    /// Waits until the cluster has removed this worker. Its files are then erased. If the worker ends in any other way,
    /// the future never completes.
    pub fn removed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut instructions = self.agent.instructions();
        async move {
            let is_agent_gone = instructions.wait_for(|instructions| instructions.removed.is_some()).await.is_err();
            if is_agent_gone {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Erases all files, sends their receipts to the managers, and leaves the cluster.
    pub fn leave(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self { agent, tls, managers, erasure_helper, .. } = self;
            // The helper process erases what could not be erased here.
            let _ = agent.shutdown().await;
            let departure = manager_client::call(&TcpNet, &tls, &managers, &v1::DepartRequest {});
            let _ = timeout(LEAVE_TIMEOUT, departure).await;
            erasure_helper.finish();
        })
    }
}
