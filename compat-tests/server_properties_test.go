package compat

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestKafkaServerProperties starts brokers from the files in testdata/serverproperties, which hold common security settings, and produces
// and consumes with the matching client.properties.
func TestKafkaServerProperties(t *testing.T) {
	parallel(t)
	s := makeStores(t)
	x := startTools(t, nil)
	files, err := filepath.Glob("testdata/serverproperties/*/server.properties")
	if err != nil || len(files) == 0 {
		t.Fatal("no files", err)
	}
	for _, file := range files {
		folder := filepath.Dir(file)
		t.Run(filepath.Base(folder), func(t *testing.T) {
			nodes := 1
			if strings.HasSuffix(folder, "between-brokers") {
				nodes = 2
			}
			all := startFromFiles(t, s, folder, nodes)
			x.sys = all[0]
			config := filepath.Join(filepath.Dir(all[0].dir), "client.properties")
			x.soon(t, tool("TopicCommand --create --if-not-exists --topic orders --partitions 1 --replication-factor", strconv.Itoa(nodes), "--command-config", config))
			if said := x.call(t, "first\nsecond\n", "ConsoleProducer", "--topic", "orders", "--command-config", config, "--command-property", "acks=all"); said.code != 0 || strings.Contains(said.err, "ERROR") {
				t.Errorf("%+v", said)
			}
			said := x.call(t, "", "org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic", "orders", "--partition", "0", "--offset", "earliest", "--max-messages", "2", "--timeout-ms", "30000", "--command-config", config)
			if said.out != "first\nsecond\n" {
				t.Errorf("%+v", said)
			}
		})
	}
}

var placeholder = regexp.MustCompile(`\{(inline )?([a-z0-9.]+)\}`)

// startFromFiles starts so many nodes, each from the folder's files, whose placeholders are ports, folders and, with inline, files of the stores as
// PEM stands in properties. The broker's addr is {port}.
func startFromFiles(t *testing.T, s stores, folder string, count int) (nodes []*broker) {
	t.Helper()
	for id := 1; id <= count; id++ {
		nodes = append(nodes, prepareBroker(t, id))
	}
	for _, b := range nodes {
		work := filepath.Dir(b.dir)
		values := map[string]string{
			"id": strconv.Itoa(b.id), "voters": votersOf(nodes), "dir": b.dir, "stores": s.dir,
			"port": portOf(b.addr), "port2": portOf(freePorts(t, 1)[0]), "controller": portOf(b.cluster),
		}
		files, err := os.ReadDir(folder)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			text, err := os.ReadFile(filepath.Join(folder, f.Name()))
			if err != nil {
				t.Fatal(err)
			}
			filled := placeholder.ReplaceAllStringFunc(string(text), func(found string) string {
				m := placeholder.FindStringSubmatch(found)
				if m[1] == "" {
					return values[m[2]]
				}
				pem, err := os.ReadFile(s.path(m[2]))
				if err != nil {
					t.Fatal(err)
				}
				return strings.ReplaceAll(strings.TrimSpace(string(pem)), "\n", "\\n\\\n")
			})
			if err := os.WriteFile(filepath.Join(work, f.Name()), []byte(filled), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		b.properties = filepath.Join(work, "server.properties")
		if jaas := filepath.Join(work, "jaas.conf"); fileExists(jaas) {
			option := "-Djava.security.auth.login.config=" + jaas
			b.env = append(os.Environ(), "KAFKA_OPTS="+option, "JDK_JAVA_OPTIONS="+option) // Kafka's scripts make the one of the other
		}
		if againstKafka {
			b.formatStorage(b.properties)
		}
		b.exec()
	}
	for _, b := range nodes {
		b.awaitListener()
	}
	return nodes
}

// awaitListener is waitReady for a listener at which nobody gets in just so.
func (b *broker) awaitListener() {
	b.t.Helper()
	eventually(b.t, fmt.Sprintf("node %d listens", b.id), func() bool {
		b.alive()
		c, err := net.DialTimeout("tcp", b.addr, time.Second)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

func portOf(addr string) string {
	_, port, _ := strings.Cut(addr, ":")
	return port
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
