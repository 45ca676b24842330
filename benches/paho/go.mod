module paho

go 1.26.8

require github.com/eclipse/paho.mqtt.golang v1.5.2

require (
	github.com/gorilla/websocket v1.5.3 // indirect
	golang.org/x/net v0.55.0 // indirect
	golang.org/x/sync v0.19.0 // indirect
)
