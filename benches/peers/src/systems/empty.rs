//! The server of `empty_server/`, called like fencepost by single gRPC calls.

use std::path::Path;

use anyhow::{Context, Result};
use async_trait::async_trait;

use super::fencepost::SingleCalls;
use super::{Clients, System};
use crate::server::{self, Server};

pub struct Empty {
    servers: [Server; 1],
    endpoint: String,
}

impl Empty {
    pub fn start(parent: &Path) -> Result<Self> {
        let program = std::env::current_exe()?.with_file_name("empty-server");
        let program = program
            .to_str()
            .context("the path of the empty server is not UTF-8")?;
        let [port] = server::free_ports()?;
        let endpoint = format!("127.0.0.1:{port}");
        let directory = server::create_directory(parent, "empty")?;
        let servers = [Server::start(&directory, program, &[&endpoint])?];
        Ok(Self { servers, endpoint })
    }
}

#[async_trait]
impl System for Empty {
    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn connect(&self, _: usize, resources: &[String]) -> Result<Clients> {
        SingleCalls::connect(&self.endpoint, resources).await
    }
}
