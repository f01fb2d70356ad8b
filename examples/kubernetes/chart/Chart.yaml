apiVersion: v2
name: spilo
description: A highly available PostgreSQL that uses the Kubernetes API as its store
version: 0.7.0
kubeVersion: ">=1.27.0-0"
