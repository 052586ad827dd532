package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A server.properties of Kafka 4 names the controllers' addresses and no ids.
func TestClusterBootstrapsFromAddresses(t *testing.T) {
	parallel(t)
	notKafka(t)
	c := &cluster{t: t}
	var servers []string
	for id := 1; id <= clusterNodes; id++ {
		b := prepareBroker(t, id)
		c.nodes, servers = append(c.nodes, b), append(servers, b.cluster)
	}
	for _, b := range c.nodes {
		b.withProperties("process.roles=broker,controller", "controller.quorum.bootstrap.servers="+strings.Join(servers, ","),
			"listeners=PLAINTEXT://"+b.addr+",CONTROLLER://"+b.cluster, "controller.listener.names=CONTROLLER",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT")
	}
	for _, b := range c.nodes[:2] {
		b.exec()
	}
	for _, b := range c.nodes[:2] {
		b.awaitLog("no response from " + servers[2])
	}
	c.nodes[2].exec()
	for _, b := range c.nodes {
		b.waitReady(readyWithin)
	}
	for id := range int32(clusterNodes) {
		c.awaitBrokers(id + 1)
	}
}

// awaitBrokers waits until a node names all brokers.
func (c *cluster) awaitBrokers(id int32) {
	c.t.Helper()
	eventuallySucceeds(c.t, func() error {
		if s := c.look(id, ""); s.err != nil || len(s.brokers) != clusterNodes {
			return fmt.Errorf("node %d sees %v, %v", id, s.brokers, s.err)
		}
		return nil
	})
}

// awaitLog waits until a broker has logged a text.
func (b *broker) awaitLog(text string) {
	b.t.Helper()
	eventually(b.t, fmt.Sprintf("node %d logs %q", b.id, text), func() bool { return strings.Contains(b.logText(), text) })
}

func TestKafkaLogDirIsRejectedUnchanged(t *testing.T) {
	parallel(t)
	notKafka(t)
	b := newBroker(t)
	if err := os.MkdirAll(filepath.Join(b.dir, "orders-0"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(b.dir, "orders-0", "00000000000000000000.log"), make([]byte, 100), 0o644); err != nil {
		t.Fatal(err)
	}
	b.exec()
	select {
	case <-b.process.Exited():
	case <-time.After(readyWithin):
		t.Fatal("it runs")
	}
	b.awaitLog("--data-dir")
	entries, err := os.ReadDir(b.dir)
	if err != nil || len(entries) != 1 {
		t.Errorf("there is %v now, %v", entries, err)
	}
}
