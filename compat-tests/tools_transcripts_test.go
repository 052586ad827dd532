package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// What kafka-acls, kafka-configs and kafka-delegation-tokens print for all of their options is compared with testdata/securitytools, which is recorded
// from Apache Kafka (-record-transcripts). The lines of an answer are sorted: the tools put them into no order.

const aclCommands = `
--list
--add --allow-principal User:alice --topic orders
--add --allow-principal User:alice --operation Read --operation Write --topic orders --topic payments
--add --allow-principal User:alice --allow-host 10.0.0.1 --allow-host 10.0.0.2 --operation Describe --topic orders
--add --allow-principal User:* --deny-principal User:bob --deny-host 10.1.0.0/16 --operation Read --topic team- --resource-pattern-type prefixed
--add --deny-principal User:eve --topic *
--add --allow-principal User:app --producer --topic orders
--add --allow-principal User:app --producer --idempotent --transactional-id tx --topic orders
--add --allow-principal User:app --consumer --topic orders --group readers
--add --allow-principal User:app --consumer --topic orders
--add --allow-principal User:app --operation All --group g --resource-pattern-type prefixed
--add --allow-principal User:app --operation Alter --operation ClusterAction --operation DescribeConfigs --cluster
--add --allow-principal User:app --operation IdempotentWrite --cluster
--add --allow-principal User:app --operation Describe --delegation-token MyToken
--add --allow-principal User:app --operation CreateTokens --operation DescribeTokens --user-principal User:owner
--add --allow-principal User:app --operation TwoPhaseCommit --transactional-id tx
--add --allow-principal User:app --operation Read --cluster
--add --allow-principal User:app --operation Sing --topic orders
--add --allow-principal app --operation Read --topic orders
--add --allow-principal User:app --operation Read
--add --operation Read --topic orders
--add --allow-principal User:app --allow-host 10.0.0.0/99 --operation Read --topic orders
--add --allow-principal User:app --operation Read --topic orders --resource-pattern-type match
--add --allow-principal User:app --operation Read --topic orders --resource-pattern-type any
--list
--list --topic orders
--list --topic team-blue
--list --topic team-blue --resource-pattern-type match
--list --topic orders --resource-pattern-type any
--list --topic orders --resource-pattern-type prefixed
--list --topic *
--list --group readers
--list --cluster
--list --transactional-id tx
--list --delegation-token MyToken
--list --user-principal User:owner
--list --principal User:alice --principal User:eve
--list --principal User:alice --topic orders
--remove --force --allow-principal User:alice --operation Write --topic orders
--remove --force --allow-principal User:app --producer --topic orders
--remove --force --allow-principal User:app --consumer --topic orders --group readers
--remove --topic payments
--remove --force --topic team- --resource-pattern-type prefixed
--remove --force --topic nothing
--remove --force --cluster
--remove --force --group g --resource-pattern-type any
--list
--remove --force --topic orders --resource-pattern-type match
--remove --force --topic *
--remove --force --transactional-id tx
--remove --force --delegation-token MyToken
--remove --force --user-principal User:owner
--remove --force --group *
--list
--add --remove --topic orders
--list --add
`

const configCommands = `
--alter --user alice --add-config SCRAM-SHA-256=[password=secret],SCRAM-SHA-512=[iterations=8192,password=secret]
--alter --user alice --add-config SCRAM-SHA-256=[password=secret]
--alter --entity-type users --entity-name alice --add-config SCRAM-SHA-512=[iterations=8192,password=secret]
--alter --user bob --add-config SCRAM-SHA-512=[iterations=100,password=secret]
--alter --user bob --add-config SCRAM-SHA-512=[iterations=100000,password=secret]
--alter --user bob --add-config SCRAM-SHA-512=[iterations=4096]
--alter --user bob --add-config SCRAM-SHA-1=[password=secret]
--alter --user-defaults --add-config SCRAM-SHA-512=[password=secret]
--alter --user bob --add-config SCRAM-SHA-512=[password=secret],producer_byte_rate=1000
--alter --user bob --delete-config SCRAM-SHA-512
--describe --user alice
--describe --entity-type users
--alter --user alice --delete-config SCRAM-SHA-256
--alter --user alice --delete-config SCRAM-SHA-256
--describe --user alice
--describe --user nobody
--alter --user alice --add-config producer_byte_rate=1024,consumer_byte_rate=2048
--alter --user-defaults --add-config request_percentage=50.5
--alter --client app --add-config controller_mutation_rate=2.5
--alter --client-defaults --add-config producer_byte_rate=99
--alter --user alice --client app --add-config consumer_byte_rate=7
--alter --user alice --client-defaults --add-config consumer_byte_rate=8
--alter --user-defaults --client-defaults --add-config consumer_byte_rate=9
--alter --ip 10.0.0.1 --add-config connection_creation_rate=5
--alter --ip-defaults --add-config connection_creation_rate=6
--alter --entity-type clients --entity-default --add-config request_percentage=10
--alter --user alice --add-config nonsense=1
--alter --user alice --add-config producer_byte_rate=-1
--alter --user alice --add-config producer_byte_rate=many
--alter --ip 10.0.0.1 --add-config producer_byte_rate=1
--alter --ip not-an-address..invalid --add-config connection_creation_rate=1
--describe --entity-type users
--describe --entity-type clients
--describe --entity-type ips
--describe --entity-type users --entity-type clients
--describe --user alice
--describe --user alice --client app
--describe --user-defaults
--describe --client app
--describe --client-defaults
--describe --ip 10.0.0.1
--describe --ip-defaults
--alter --user alice --delete-config producer_byte_rate,consumer_byte_rate
--alter --user alice --delete-config producer_byte_rate
--alter --user alice --client app --delete-config consumer_byte_rate
--describe --user alice
--alter --broker 1 --add-config listener.name.ssl.ssl.keystore.location=$stores/broker.jks,listener.name.ssl.ssl.keystore.password=storepass,listener.name.ssl.ssl.key.password=storepass
--describe --broker 1
--alter --broker 1 --add-config listener.name.ssl.ssl.keystore.location=$stores/nothing.jks
--alter --broker 1 --add-config listener.name.ssl.ssl.keystore.password=wrong
--alter --broker 1 --add-config listener.name.ssl.ssl.truststore.location=$stores/trust.jks,listener.name.ssl.ssl.truststore.password=storepass
--alter --broker 1 --add-config ssl.keystore.location=$stores/broker.jks
--alter --broker-defaults --add-config listener.name.ssl.ssl.keystore.location=$stores/broker.jks
--describe --broker 1
--alter --broker 1 --delete-config listener.name.ssl.ssl.keystore.location,listener.name.ssl.ssl.keystore.password,listener.name.ssl.ssl.key.password
--alter --broker 1 --delete-config listener.name.ssl.ssl.truststore.location,listener.name.ssl.ssl.truststore.password
--describe --broker 1
--describe --broker-defaults
--alter --topic orders --add-config-file $files/topic.properties
--describe --topic orders
`

const tokenCommands = `
--describe
--create --max-life-time-period -1 --renewer-principal User:bob
--create --max-life-time-period 3600000 --renewer-principal User:bob --renewer-principal User:carol --owner-principal User:dave
--create --max-life-time-period -1
--create --max-life-time-period -1 --renewer-principal bob
--describe
--describe --owner-principal User:dave
--describe --owner-principal User:nobody
--renew --renew-time-period -1 --hmac $hmac
--renew --renew-time-period 1000000 --hmac $hmac
--renew --renew-time-period -1 --hmac AAAA
--expire --expiry-time-period 500000 --hmac $hmac
--expire --expiry-time-period -1 --hmac $hmac
--expire --expiry-time-period -1 --hmac $hmac
--describe
--renew --renew-time-period -1
`

func TestSecurityToolOutputMatchesKafka(t *testing.T) {
	parallel(t)
	b := startSecured(t, "min.insync.replicas=1") // Kafka stores this default by itself
	s := b.stores
	createTopic(t, b, "orders", 1)
	files := t.TempDir()
	if err := os.WriteFile(filepath.Join(files, "topic.properties"), []byte("retention.ms=5000\ncleanup.policy=compact,delete\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	byPassword := b.way(t, "PLAIN")
	x := startTools(t, b)
	for _, command := range []struct {
		name, tool, lines string
		more              []string
		at                string
	}{
		{"acls", "AclCommand", aclCommands, nil, b.addr},
		{"configs", strings.TrimSpace(configCommand), configCommands, nil, b.addr},
		{"tokens", "DelegationTokenCommand", tokenCommands, []string{"--command-config", b.javaConfig(t, byPassword)}, byPassword.addr},
	} {
		t.Run(command.name, func(t *testing.T) {
			x.sys = listenerOf{b.broker, command.at}
			hmac := ""
			var out strings.Builder
			for line := range strings.Lines(command.lines[1:]) {
				args := strings.Fields(strings.NewReplacer("$stores", s.dir, "$files", files, "$hmac", hmac).Replace(line))
				said := x.call(t, "n\n", command.tool, append(args, command.more...)...)
				if found := tokenHMAC.FindString(said.out); found != "" && hmac == "" {
					hmac = found
				}
				fmt.Fprintf(&out, "> %s%s", line, plainOutput(said, s.dir, files))
				if !strings.HasPrefix(line, "--list") && !strings.HasPrefix(line, "--describe") {
					pauseForKafka(150 * time.Millisecond)
				}
			}
			file := filepath.Join("testdata/securitytools", command.name+".txt")
			compareRecorded(t, file, out.String(), compareAnswers)
		})
	}
}

var (
	tokenHMAC = regexp.MustCompile(`[A-Za-z0-9+/]{86}==`)
	// leftOutOfOutput is what differs from run to run.
	leftOutOfOutput = []struct {
		pattern *regexp.Regexp
		by      string
	}{
		{regexp.MustCompile(`(Invalid value org\.apache\.kafka|set while the broker runs: Invalid value).*`), "why the store can't be used, in Java's words or others"},
		{regexp.MustCompile(`\bconsole-consumer-\d+\b`), "ID"},
		{tokenHMAC, "HMAC"}, {regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d)?(,\d+)?`), "TIME"}, {regexp.MustCompile(`\b[A-Za-z0-9_-]{22}\b`), "ID"},
		{regexp.MustCompile(`\b1[78]\d{11}\b`), "MILLIS"}, {regexp.MustCompile(` +`), " "}, {regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDRESS"},
	}
)

// plainOutput is what a tool printed, without stack traces and usage, sorted by line.
func plainOutput(said toolSaid, folders ...string) string {
	var lines []string
	for line := range strings.Lines(said.out + "\n" + said.err) {
		for _, folder := range folders {
			line = strings.ReplaceAll(line, folder, "FOLDER")
		}
		for _, l := range leftOutOfOutput {
			line = l.pattern.ReplaceAllString(line, l.by)
		}
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "at ") && !strings.HasPrefix(line, "... ") && !strings.Contains(line, " WARN ") && !strings.HasPrefix(line, "--") {
			lines = append(lines, "\t"+line)
		}
	}
	slices.Sort(lines)
	const most = 60
	if len(lines) > most { // the usage, which is the tool's own
		lines = lines[:0]
		lines = append(lines, "\tusage")
	}
	return fmt.Sprintf("exit code %d\n%s\n", said.code, strings.Join(lines, "\n"))
}

// A console consumer's group name has a random number from 0 to 99,999.
func TestRandomGroupNameIsMasked(t *testing.T) {
	parallel(t)
	for _, name := range []string{"console-consumer-0", "console-consumer-1986", "console-consumer-99999"} {
		if got, want := plainOutput(toolSaid{out: name}), "exit code 0\n\tID\n"; got != want {
			t.Errorf("%s becomes %q, want %q", name, got, want)
		}
	}
}
