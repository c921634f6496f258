apiVersion: v2
name: cache-server
description: A DistributedCache cluster with TLS, authentication, encryption at rest and an audit log
type: application
# make dist sets the version and the appVersion to those of the release.
version: 0.0.0
