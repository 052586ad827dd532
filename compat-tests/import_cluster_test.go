package compat

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestThreeNodeImportAndRollback: node 1 is killed early, so it lacks records and a whole topic when Kafka stops. Java and librdkafka
// produce and consume all the while.
func TestThreeNodeImportAndRollback(t *testing.T) {
	if !full {
		t.Skip("make compat-full does it; node/internal/clustertest has three nodes on directories that its test writes")
	}
	sites := newSites(t, kafka4, 3, "min.insync.replicas=2")
	kafka, bus := startKafka(sites...), &cluster{t: t}
	createTopic(t, kafka, "load", 3)
	createTopic(t, kafka, "transfers", 2)
	writeTransactions(t, kafka, "one").Close()
	var loads []*load
	var members []*rollingLoad
	for _, name := range []string{"kafka-clients-4.4.0", "confluent-kafka"} {
		members = append(members, newRollingLoad(t, kafka, clientNamed(t, name)))
		loads = append(loads, startLoad(t, kafka, name, name, "load", 3, 50, 0))
	}
	over, end := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer end()
	for _, m := range members {
		running.Go(func() { m.run(over) })
	}
	goOn := func(when string) {
		for _, m := range members {
			m.waitProgress(when, 2)
		}
		for _, l := range loads {
			before := l.acked()
			eventually(t, l.name+" produces "+when, func() bool { return l.acked() > before+50 })
		}
	}
	goOn("on Kafka")
	sites[0].kafka.kill9()
	goOn("without node 1")
	late := openWriter(t, sites[1].kafka)
	_, err := kadm.NewClient(late).CreateTopic(t.Context(), 1, 3, nil, "late")
	noError(t, err)
	writeKeys(t, late, "late", 1, 100, "late")
	sites[1].kafka.stop()
	sites[2].kafka.kill9() // alone it has no controller that would let it stop

	for _, s := range sites {
		s.must("import server.properties")
		bus.nodes = append(bus.nodes, s.bus)
	}
	bus.start()
	bus.whole()
	goOn("on StreamBus")
	sites[1].bus.stop()
	sites[0].refuses("import back --yes -b localhost:9092", "node 2: it is down")
	goOn("after the refusal")
	sites[1].bus.start()
	for _, m := range members {
		close(m.enough)
		m.waitEnd()
		m.check()
	}
	for _, l := range loads {
		l.stop()
	}
	checkTopic(t, bus, "load", make([]int64, 3), loads)
	writeTransactions(t, bus, "one").Close()

	sites[0].followManual("Go back")
	for _, s := range sites {
		noError(t, s.bus.endsByItself())
	}
	startKafka(sites...)
	kafka.admin = kadm.NewClient(openWriter(t, kafka))
	checkTopic(t, kafka, "load", make([]int64, 3), loads)
	for _, m := range members {
		m.admin = kafka.admin
		m.notLost()
	}
	writeTransactions(t, kafka, "one").Close()
	if got := len(latestView(t, sites[0].kafka, "late")); got != 100 {
		t.Errorf("the topic that node 1 did not know has %d records", got)
	}
	for _, s := range sites[1:] {
		sameLines(t, "Kafka's replicas", sites[0].replicasView(), s.replicasView())
	}
}

// replicasView has the SHA-256 of each log's segments together.
func (s *site) replicasView() (lines []string) {
	for _, log := range []string{"load-0", "load-1", "load-2", "late-0"} {
		sum := sha256.New()
		for _, path := range s.glob(log + "/*.log") {
			data, err := os.ReadFile(path)
			noError(s.t, err)
			sum.Write(data)
		}
		lines = append(lines, fmt.Sprintf("%s %x", log, sum.Sum(nil)))
	}
	return lines
}
