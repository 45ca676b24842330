apiVersion: v2
name: liftbridge
description: A cluster of Liftbridge, a durable message log
type: application
version: 0.1.4
appVersion: 0.1.4
