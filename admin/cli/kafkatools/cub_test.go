package kafkatools

import (
	"strings"
	"testing"
)

func TestKafkaReadyForms(t *testing.T) {
	_, address := fakeCluster(t)
	env := map[string]string{
		"KAFKA_ADVERTISED_LISTENERS":           "SECURE://invalid,INSIDE://" + address,
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "SECURE:SSL,INSIDE:PLAINTEXT",
	}
	expand := strings.NewReplacer("ADDRESS", address, "FILE", write(t, "client.properties", "bootstrap.servers="+address))
	for line, failure := range map[string]string{
		"-b ADDRESS 1 60":                      "",
		"1 60 -b PLAINTEXT://ADDRESS":          "",
		"1 -bADDRESS 60":                       "",
		"1 60 --bootstrap_broker_list=ADDRESS": "",
		"--config FILE 1 60":                   "",
		"-z 127.0.0.1:1 -s PLAINTEXT 1 60":     "",
		"-b ADDRESS 2 1":                       "Expected 2 brokers but found only",
		"-b ADDRESS 1":                         "takes 2 arguments",
		"-b ADDRESS one 60":                    "invalid int value",
		"-b ADDRESS -z 127.0.0.1:1 1 60":       "can't be used with",
		"-b 127.0.0.1 1 60":                    "Invalid url",
	} {
		code, _, stderr := run(t, env, "cub", strings.Fields("kafka-ready "+expand.Replace(line))...)
		if (code == 0) != (failure == "") || !strings.Contains(stderr, failure) {
			t.Errorf("%s: exit %d\n%s", line, code, stderr)
		}
	}
}
