apiVersion: v2
name: quorate
description: A ZooKeeper-compatible ensemble that manages its own membership
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.25.0-0"
keywords: [zookeeper, consensus, coordination]
