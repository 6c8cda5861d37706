apiVersion: v2
name: thalweg
description: A cluster of Thalweg nodes, each broker and coordinator. Not yet rendered by Helm nor run on a cluster - try it before you rely on it.
type: application
version: 0.3.0
appVersion: "0.3.0"
# Ordinals that begin at 1 and labels of zones on pods.
kubeVersion: ">=1.31.0-0"
