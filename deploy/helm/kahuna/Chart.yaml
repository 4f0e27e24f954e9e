apiVersion: v2
name: kahuna
description: A coordination server with locks, keys and sequences that speaks the Redis protocol
type: application
version: 1.11.0
appVersion: "1.11.0"
