package main

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/cli/kafkatools"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestRemovingACLsIgnoresAHostWithoutItsPrincipal(t *testing.T) {
	address := broker(t, "", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	acls := func(args string) string {
		return must(t, "", append([]string{"kafka-acls", "--bootstrap-server", address}, strings.Fields(args)...)...)
	}
	acls("--add --topic orders --allow-principal User:alice --deny-principal User:eve")
	acls("--remove --force --topic orders --allow-principal User:alice --deny-host *")
	if list := acls("--list"); strings.Contains(list, "User:alice") || !strings.Contains(list, "User:eve") {
		t.Errorf("want only the ACL of eve, got\n%s", list)
	}
}

func TestConsumerCommitsTheEndOffsetThatItStartsAt(t *testing.T) {
	address := broker(t, "", "group.initial.rebalance.delay.ms=0")
	must(t, "old\n", "kafka-console-producer", "--bootstrap-server", address, "--topic", "orders")
	consumer := []string{"--bootstrap-server", address, "--topic", "orders", "--group", "g", "--max-messages", "1"}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan int)
	go func() {
		ended <- kafkatools.Run(ctx, kafkatools.Command{Tool: "kafka-console-consumer", Args: consumer, Out: t.Output(), Err: t.Output()})
	}()
	testwait.Until(t, "a committed offset", func() bool {
		_, out, _ := call(t, "", "kafka-consumer-groups", "--bootstrap-server", address, "--describe", "--group", "g")
		return strings.Contains(strings.Join(strings.Fields(out), " "), "g orders 0 1 1 0")
	})
	stop()
	<-ended
	must(t, "new\n", "kafka-console-producer", "--bootstrap-server", address, "--topic", "orders")
	if out := must(t, "", append([]string{"kafka-console-consumer"}, consumer...)...); out != "new\n" {
		t.Errorf("the second run printed %q, want the record that was produced in between", out)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestIncompleteToolRunsExitWithOne(t *testing.T) {
	address := broker(t, "")
	must(t, "", "kafka-topics", "--bootstrap-server", address, "--create", "--topic", "orders")
	export := strings.Fields("--reset-offsets --group g --topic orders --to-latest --dry-run --export --bootstrap-server " + address)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	for _, step := range []struct {
		message string
		out     writerFunc
	}{
		{"The output is incomplete", func([]byte) (int, error) { return 0, errors.New("no space left on device") }},
		{"Interrupted", func(p []byte) (int, error) { interrupt(); return len(p), nil }},
	} {
		var stderr bytes.Buffer
		code := kafkatools.Run(ctx, kafkatools.Command{Tool: "kafka-consumer-groups", Args: export, Out: step.out, Err: &stderr})
		if code != 1 || !strings.Contains(stderr.String(), step.message) {
			t.Errorf("exit code %d with %q, want 1 with %q", code, stderr.String(), step.message)
		}
	}
}

func TestGroupToolTimeoutLimitsTheWaitForABroker(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second) // below default.api.timeout.ms
	defer cancel()
	var out bytes.Buffer
	kafkatools.Run(ctx, kafkatools.Command{
		Tool: "kafka-consumer-groups", Args: []string{"--bootstrap-server", silent.Addr().String(), "--list", "--timeout", "100"}, Out: &out, Err: t.Output(),
	})
	if !strings.Contains(out.String(), "Timed out") {
		t.Errorf("got %q, want a timeout", out.String())
	}
}
