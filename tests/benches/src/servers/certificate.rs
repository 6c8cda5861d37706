//! A self-signed P-256 certificate for 127.0.0.1, made by `openssl`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

#[derive(Debug)]
pub(crate) struct Certificate {
    /// The certificate alone, for clients.
    pub file: PathBuf,
    /// The key, then the certificate.
    keystore: PathBuf,
}

impl Certificate {
    pub(crate) fn create(folder: &Path) -> Result<Certificate> {
        let (file, keystore) = (folder.join("certificate.pem"), folder.join("keystore.pem"));
        let mut command = Command::new("openssl");
        command.args(["req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]);
        command.args(["-subj", "/CN=thalweg-bench", "-addext", "subjectAltName=IP:127.0.0.1"]);
        command.args(["-addext", "basicConstraints=critical,CA:FALSE"]);
        let output = command.arg("-keyout").arg(&keystore).arg("-out").arg(&file).output();
        let output = output.context("cannot run openssl")?;
        ensure!(output.status.success(), "openssl failed: {}", String::from_utf8_lossy(&output.stderr));
        fs::write(&keystore, [fs::read(&keystore)?, fs::read(&file)?].concat())?;
        Ok(Certificate { file, keystore })
    }

    /// The properties with which Thalweg and Kafka present it.
    pub(crate) fn settings(&self) -> [String; 2] {
        ["ssl.keystore.type=PEM".to_owned(), format!("ssl.keystore.location={}", self.keystore.display())]
    }
}
