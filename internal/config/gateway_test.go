package config

import (
	"strings"
	"testing"
)

func TestAGatewayNeedsItsAddressAndAnotherListener(t *testing.T) {
	const gateway, address = "listener.name.one.gateway=true", "advertised.listeners=ONE://kafka.example.com:9092"
	for _, test := range []struct{ set, wants string }{
		{gateway + " " + address, ""},
		{gateway, "advertised.listeners"},
		{gateway + " advertised.listeners=ONE://:9092", "advertised.listeners"},
		{gateway + " advertised.listeners=ONE://kafka.example.com:0", "advertised.listeners"},
		{gateway + " advertised.listeners=PLAINTEXT://kafka.example.com:9092", "advertised.listeners"},
		{gateway + " " + address + " inter.broker.listener.name=ONE", "inter.broker.listener.name"},
		{gateway + " " + address + " listeners=ONE://:9094", "inter.broker.listener.name"},
		{"gateway=true " + address, "listener.name.NAME.gateway"},
	} {
		c, warnings, err := Load(Sources{Set: strings.Fields(
			"listeners=PLAINTEXT://127.0.0.1:9092,ONE://127.0.0.1:9094 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:PLAINTEXT " + test.set)})
		if err == nil {
			_, err = c.InterBrokerListener()
		}
		if test.wants == "" && (err != nil || len(warnings) > 0) {
			t.Errorf("%s: %v, %v", test.set, err, warnings)
		}
		if test.wants != "" && (err == nil || !strings.Contains(err.Error(), test.wants) || !strings.Contains(err.Error(), "gateway")) {
			t.Errorf("%s: %v does not name %s", test.set, err, test.wants)
		}
	}
}
