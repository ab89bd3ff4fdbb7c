//! Where a client finds its cluster. These values have no threads, so a forked child can use its parent's.

use std::path::PathBuf;
use std::time::Duration;

use fencepost::sequencer::IssuerName;
use fencepost::testing::MemoryCluster;
use fencepost::{Client, Event, Options, SettingsError};
use pyo3::prelude::*;

use crate::failure::Failure;
use crate::process::Local;
use crate::terms::parse;

/// The fields of Python's `Remote`, which has checked them.
#[derive(FromPyObject)]
struct Remote {
    endpoints: Vec<String>,
    cluster_id: Option<String>,
    follow_members: bool,
    single_calls: bool,
    ca: Option<PathBuf>,
    certificate: Option<(PathBuf, PathBuf)>,
    access_token_file: Option<PathBuf>,
}

enum Cluster {
    Endpoints(Vec<String>),
    Memory(Local<MemoryCluster>),
}

#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Settings {
    cluster: Cluster,
    options: Options,
}

#[pymethods]
impl Settings {
    /// Reads and checks the files of the credentials.
    #[new]
    fn new(py: Python<'_>, remote: Remote, timeout: f64) -> Result<Self, Failure> {
        let mut options = Options::default()
            .timeout(Duration::from_secs_f64(timeout))
            .follow_members(remote.follow_members)
            .single_calls(remote.single_calls)
            .detect_proxies(true);
        if let Some(id) = remote.cluster_id {
            options = options.cluster(parse("cluster_id", &id)?);
        }
        if let Some(ca) = remote.ca {
            options = options.ca(ca);
        }
        if let Some((certificate, key)) = remote.certificate {
            options = options.certificate(certificate, key);
        }
        if let Some(file) = remote.access_token_file {
            options = options.access_token(file);
        }
        Ok(Self {
            cluster: Cluster::Endpoints(remote.endpoints),
            // A file may be a pipe that another thread of Python writes.
            options: py.detach(|| options.preload_credentials())?,
        })
    }
}

impl Settings {
    pub(crate) fn connect(
        &self,
        listener: Option<impl Fn(Event) + Send + Sync + 'static>,
    ) -> Result<Client, Failure> {
        let mut options = self.options.clone();
        if let Some(listener) = listener {
            options = options.listener(listener);
        }
        let client = match &self.cluster {
            Cluster::Endpoints(endpoints) => Client::connect(endpoints, options),
            Cluster::Memory(cluster) => {
                let cluster = cluster.get().ok_or_else(Failure::inherited)?;
                cluster.client(options)
            }
        };
        client.map_err(|error| match error {
            SettingsError::Empty | SettingsError::Address(_) => {
                Failure::invalid("endpoints", error)
            }
            _ => Failure::cannot_start(error),
        })
    }
}

/// A cluster in memory. A forked child needs a new one.
#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Memory(Local<MemoryCluster>);

impl Memory {
    fn cluster(&self) -> Result<&MemoryCluster, Failure> {
        self.0.get().ok_or_else(Failure::inherited)
    }
}

#[pymethods]
impl Memory {
    #[new]
    fn new(issuer: &str) -> Result<Self, Failure> {
        let issuer: IssuerName = parse("issuer", issuer)?;
        Ok(Self(Local::new(MemoryCluster::with_issuer(issuer))))
    }

    fn settings(&self, timeout: f64) -> Result<Settings, Failure> {
        Ok(Settings {
            cluster: Cluster::Memory(Local::new(self.cluster()?.clone())),
            options: Options::default().timeout(Duration::from_secs_f64(timeout)),
        })
    }

    fn occupy(&self, resource: &str, holder: &str) -> Result<u64, Failure> {
        let (resource, holder) = (parse("resource", resource)?, parse("holder", holder)?);
        Ok(self.cluster()?.occupy(&resource, &holder).value().get())
    }

    fn revoke(&self, resource: &str) -> Result<(), Failure> {
        self.cluster()?.revoke(&parse("resource", resource)?);
        Ok(())
    }

    fn set_available(&self, is_available: bool) -> Result<(), Failure> {
        self.cluster()?.set_available(is_available);
        Ok(())
    }
}
