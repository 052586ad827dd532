package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestConnectWritesEachLineOnce has a distributed worker of Kafka Connect write a file's lines to a topic with exactly.once.source.support:
// records and the place in the file are one transaction. Worker and broker are killed by turns while the file grows. A reader of committed
// records finds the lines in their order, each once.
func TestConnectWritesEachLineOnce(t *testing.T) {
	t.Parallel()
	needJava(t)
	kills, lines := killsAndInput(t, 4000)
	// FileStreamSource counts the characters that it has read, and goes on at a byte of that number.
	lines = slices.DeleteFunc(slices.Clone(lines), func(line []byte) bool {
		return bytes.ContainsFunc(line, func(r rune) bool { return r >= utf8.RuneSelf })
	})
	b := startBroker(t, transactionFlags...)
	createTopic(t, b, "lines", 1)
	rest := freePorts(t, 1)[0]
	worker := newJVM(t, "the worker", withSource(t, "AppInfoParser.java",
		javaArgs(t, "512m", "org.apache.kafka.connect.cli.ConnectDistributed", workerProperties(t, b.addr, rest))))
	worker.start()
	file := filepath.Join(t.TempDir(), "lines")
	appendLines(t, file, nil)
	createConnector(t, rest, map[string]string{
		"name": "lines", "connector.class": "FileStreamSource", "tasks.max": "1", "file": file, "topic": "lines",
		"batch.size": "100", "exactly.once.support": "required", "transaction.boundary": "poll",
	})
	killInTurn(worker, b, kills, "lines", func(round int) {
		appendLines(t, file, lines[len(lines)*round/(2*kills):len(lines)*(round+1)/(2*kills)])
	})
	restartFailedTask(t, rest, "lines")
	n := 0
	awaitCommitted(t, b, "lines", worker, func(*kgo.Record) bool {
		n++
		return n == len(lines)
	})
	worker.end(jvmWithin)
	holdsLinesOnce(t, b, "lines", lines)
	b.verify()
}

// workerProperties writes the configuration of a worker that soon gives up one that was killed, and gives the file's path.
func workerProperties(t testing.TB, bootstrap, rest string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "worker.properties")
	text := fmt.Sprintf(`bootstrap.servers=%s
listeners=http://%s
group.id=workers
exactly.once.source.support=enabled
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
config.storage.replication.factor=1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=1
offset.storage.partitions=1
status.storage.topic=connect-status
status.storage.replication.factor=1
status.storage.partitions=1
plugin.discovery=service_load
session.timeout.ms=2000
heartbeat.interval.ms=500
scheduled.rebalance.max.delay.ms=0
`, bootstrap, rest)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// createConnector asks the worker until it takes the connector.
func createConnector(t testing.TB, rest string, config map[string]string) {
	t.Helper()
	body, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	client := http.Client{Timeout: 90 * time.Second}
	said := ""
	defer func() {
		if t.Failed() {
			t.Logf("the worker has answered: %s", said)
		}
	}()
	eventually(t, "the worker takes the connector", func() bool {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+rest+"/connectors/"+config["name"]+"/config", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		resp, err := client.Do(req)
		if err != nil {
			said = err.Error()
			return false
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		said = resp.Status + " " + string(text)
		return resp.StatusCode < 300
	})
}

// restartFailedTask does what operators do with a task that Connect has given up. Java's producer looks whether records are on their way, and then takes
// its next request. On a busy machine a transaction may begin and be committed between the two: then EndTxn is sent before the records, and is answered
// INVALID_TXN_STATE, here as by Apache Kafka. That is final for the producer. The test's log says so.
func restartFailedTask(t testing.TB, rest, connector string) {
	t.Helper()
	task := "http://" + rest + "/connectors/" + connector + "/tasks/0/"
	call := func(method, path string) string {
		req, err := http.NewRequestWithContext(t.Context(), method, task+path, http.NoBody)
		if err != nil {
			return err.Error()
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return resp.Status + " " + string(text)
	}
	var looks sync.WaitGroup
	looks.Go(func() {
		for t.Context().Err() == nil {
			if status := call(http.MethodGet, "status"); strings.Contains(status, `"state":"FAILED"`) {
				t.Logf("the task has failed, and is restarted: %s\n%.2000s", call(http.MethodPost, "restart"), status)
				return
			}
			time.Sleep(time.Second)
		}
	})
	t.Cleanup(looks.Wait)
}

func appendLines(t testing.TB, path string, lines [][]byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, line := range lines {
		if _, err := f.Write(append(line[:len(line):len(line)], '\n')); err != nil {
			t.Fatal(err)
		}
	}
}
