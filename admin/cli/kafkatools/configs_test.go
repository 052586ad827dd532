package kafkatools

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestPasswordsOfACommandLineAreNotRepeated(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.EnableSASL(), kfake.Superuser("PLAIN", "root", "x"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	root := write(t, "client.properties", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="root" password="x";`)
	alter := func(user, config string) (int, string) {
		code, out, stderr := run(t, nil, "kafka-configs", "--bootstrap-server", c.ListenAddrs()[0], "--command-config", root, "--alter", "--user", user, "--add-config", config)
		return code, out + stderr
	}
	for _, config := range []string{"SCRAM-SHA-256=[iterations=99999,password=marked]", "SCRAM-SHA-256=[marked]", "SCRAM-SHA-256=[password=marked],x=1"} {
		if code, output := alter("alice", config); code != 1 || strings.Contains(output, "marked") {
			t.Errorf("%s: %d %s", config, code, output)
		}
	}
	if code, output := alter("alice", "SCRAM-SHA-256=[password=marked],SCRAM-SHA-512=[iterations=8192,password=other]"); code != 0 {
		t.Errorf("two mechanisms at once: %d %s", code, output)
	}
	_, out, _ := run(t, nil, "kafka-configs", "--bootstrap-server", c.ListenAddrs()[0], "--command-config", root, "--describe", "--user", "alice")
	if want := "SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-256=iterations=4096, SCRAM-SHA-512=iterations=8192\n"; out != want {
		t.Errorf("got %s", out)
	}
}

func TestNumbersAreWrittenAsInJava(t *testing.T) {
	for v, want := range map[float64]string{0: "0.0", 5: "5.0", 50.5: "50.5", 1e7: "1.0E7", 12345678: "1.2345678E7", 9999999: "9999999.0", 0.0001: "1.0E-4", 0.001: "0.001"} {
		if got := javaDouble(v); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
