apiVersion: v2
name: apus
description: A cluster of Apus nodes, for durable actors and workflows in Swift
version: 0.12.0
kubeVersion: ">=1.27.0-0"
