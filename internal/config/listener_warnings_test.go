package config

import (
	"strings"
	"testing"
)

func TestLoopbackListenerThatAdvertisesAnotherHostIsReported(t *testing.T) {
	for settings, want := range map[string]int{
		"": 0,
		"advertised.listeners=PLAINTEXT://localhost:19092":                                 0,
		"advertised.listeners=PLAINTEXT://broker.example:9092":                             1,
		"advertised.listeners=PLAINTEXT://127.0.0.5:9092":                                  1,
		"advertised.listeners=PLAINTEXT://broker.example:9092 listeners=PLAINTEXT://:9092": 0,
		"advertised.listeners=PLAINTEXT://10.0.0.1:1 listeners=PLAINTEXT://[::1]:1":        1,
	} {
		_, warnings, err := Load(Sources{Set: strings.Fields(settings)})
		if err != nil || len(warnings) != want || want > 0 && !strings.Contains(warnings[0].Text, "loopback") {
			t.Errorf("%s: %v, %v", settings, warnings, err)
		}
	}
}
