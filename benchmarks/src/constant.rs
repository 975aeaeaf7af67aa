//! What this machine can do at best: a server that answers a constant, and a disk that only syncs.

use std::net::{Ipv4Addr, UdpSocket};
use std::process::Command;

use anyhow::{Context as _, Result};
use harness::process::run;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::Bench;
use crate::cluster::{DNS, HTTP, Product};
use crate::figures::Better;

/// Takes what one read brings for a whole request. Runs until it is killed.
pub(crate) fn serve(address: Ipv4Addr) -> Result<()> {
    let socket = UdpSocket::bind((address, DNS))?;
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut query) {
            query[2] = 0x85;
            query[7] = 1;
            let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 192, 0, 2, 1];
            let _ = socket.send_to(&[&query[..length], &record].concat(), client);
        }
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind((address, HTTP)).await?;
        loop {
            let (mut stream, _) = listener.accept().await?;
            tokio::spawn(async move {
                let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: 256\r\n\r\n{:256}", "");
                let mut request = [0; 1024];
                while let Ok(1..) = stream.read(&mut request).await {
                    let _ = stream.write_all(answer.as_bytes()).await;
                }
            });
        }
    })
}

pub(crate) fn measure_disk(bench: &mut Bench) -> Result<()> {
    for _ in 0..bench.rounds {
        let folder = tempfile::tempdir()?;
        let job = "--name=log --rw=write --bs=400 --size=64m --fallocate=none --fdatasync=1 --runtime=1 --output-format=json";
        let output = run(Command::new("fio")
            .args(job.split(' '))
            .current_dir(folder.path()))?;
        let output: Value = serde_json::from_str(&output)?;
        let rate = output["jobs"][0]["write"]["iops"]
            .as_f64()
            .context("fio tells no rate")?;
        let line = bench
            .figures
            .line("Disk", "synced appends (fio)", "/s", Better::More, None);
        line.add(Product::Limit, rate);
    }
    Ok(())
}
