package telemetry

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/partition"
)

// This file serves Kafka's MBeans for dashboards that were made for it, at /metrics?names=strimzi and ?names=confluent. Apache Kafka has
// its metrics in JMX, and Prometheus' exporter names them by rules that an operator chooses. Strimzi's and Confluent's are the common ones.
// mbeans_table.go lists the resulting names. Where StreamBus has no such component (thread pools, queues), the nearest metric with the same
// meaning for an operator is served, or nothing.

// namingScheme selects Strimzi's or Confluent's metric names.
type namingScheme int

const (
	strimzi namingScheme = iota
	confluent
)

var namingSchemes = map[string]namingScheme{"strimzi": strimzi, "confluent": confluent}

// mbean is an attribute of an MBean.
type mbean struct {
	names  [2]string // by namingScheme; empty where the project's rules leave it out
	kind   string
	labels []string
	// read adds a value for each series, with its labels. A series without labels has none of them.
	read func(v *mbeanView, add func(value float64, labels ...string))
}

// mbeanView holds the values for one scrape.
type mbeanView struct {
	m       *Metrics
	source  *Source
	own     *selection
	summary partition.Summary
	traffic []partition.TopicTraffic // by topic, with the sum of the others
	total   partition.TopicTraffic   // the monotonic sum over all topics
	stored  []partition.TopicTraffic // of topics that are tiered
	hosted  []partitionState
	offline int // partitions that this node leads, but whose replica has failed
	sizes   []sizedLog
	cluster clusterCounts
	rates   rates
	active  bool                  // this node is the active controller
	duty    func() reportingDuty  // the first call may ping the other brokers
	groups  func() map[string]int // counts them by state; the first call queries the coordinators, which may take a while
}

// roles select the MBeans for one of two scrape jobs, by their names. Confluent's dashboards read brokers and controllers from separate
// jobs, but its alerts add up all jobs, so the two must not share an MBean that an alert reads. Its dashboard reads the offline partitions
// from the brokers' job.
var roles = map[string]func(name string) bool{
	"":           func(string) bool { return true },
	"broker":     func(name string) bool { return !isControllerMBean(name) },
	"controller": func(name string) bool { return isControllerMBean(name) || strings.HasPrefix(name, "jvm_") },
}

func isControllerMBean(name string) bool {
	return name != offlinePartitionsMBean && (strings.HasPrefix(name, "kafka_controller_") || strings.HasPrefix(name, "kafka_server_raft"))
}

// renderMBeans writes the selected MBeans under the names of a project.
func (m *Metrics) renderMBeans(as namingScheme, selected func(name string) bool) []byte {
	v := m.view(selected(offlinePartitionsMBean)) // it is in the same job as all other MBeans that read replicas
	var text []byte
	for i := range mbeans {
		b := &mbeans[i]
		name := b.names[as]
		if name == "" || !selected(name) {
			continue
		}
		f, labels := family{name: name, kind: b.kind, help: "Equivalent of the Apache Kafka metric."}, b.labels
		if as == confluent {
			labels = confluentLabels(labels)
		}
		var r rows
		var values []float64
		b.read(v, func(value float64, of ...string) {
			values = append(values, value)
			r.add(labels, of...)
		})
		if len(values) > 0 {
			text = r.write(text, &f, func(i int) (float64, bool) { return values[i], true })
		}
	}
	return text
}

// confluentLabels are the labels under the names that Confluent's rules give them.
func confluentLabels(labels []string) []string {
	out := slices.Clone(labels)
	if i := slices.Index(out, "networkProcessor"); i >= 0 {
		out[i] = "network_processor"
	}
	return out
}

// view collects the values for a scrape. Topics with the lowest traffic are aggregated as in a regular scrape. The controllers' job
// needs no replicas, and must not double the cost of reading them.
func (m *Metrics) view(withReplicas bool) *mbeanView {
	v := &mbeanView{m: m, source: &m.source, active: m.cluster.active(), cluster: m.cluster.count(), groups: sync.OnceValue(m.source.Groups)}
	v.duty = sync.OnceValue(m.source.duty)
	v.rates.idle = 1 // until the first measurement; 0 would report an overload after every start
	if r := m.rates.Load(); r != nil {
		v.rates = *r
	}
	r := m.recorder
	if r == nil || !withReplicas {
		v.own = &selection{}
		return v
	}
	v.summary = m.source.Replicas.Summary()
	v.hosted, v.offline = r.bounds.hosted()
	v.sizes, _ = r.sizes.measure()
	m.totalMu.Lock()
	defer m.totalMu.Unlock()
	traffic, seriesCounts := m.traffic(), map[string]int{"": fixedSeries}
	m.total.add(traffic, func(string) bool { return true })
	v.total = m.total.traffic("")
	for i := range traffic {
		seriesCounts[traffic[i].Topic] += 8
		if s := traffic[i].Store; s != nil {
			seriesCounts[traffic[i].Topic] += 12
			v.stored = append(v.stored, traffic[i])
			all := &v.total.Store.Stock
			all.Objects, all.Bytes = all.Objects+s.Objects, all.Bytes+s.Bytes
			all.WaitingSegments, all.WaitingBytes = all.WaitingSegments+s.WaitingSegments, all.WaitingBytes+s.WaitingBytes
		}
	}
	for i := range v.hosted {
		seriesCounts[v.hosted[i].topic] += 6
	}
	for i := range v.sizes {
		seriesCounts[v.sizes[i].TopicName()]++
	}
	v.own = selectTopics(seriesCounts, func() []partition.TopicTraffic { return traffic }, m.source.MostSeries)
	v.traffic = m.otherTopics.sumOthers(traffic, v.own)
	return v
}

// serveMBeans handles a scrape that selects a naming scheme.
func (m *Metrics) serveMBeans(w http.ResponseWriter, r *http.Request, processes http.Handler) {
	as, ok := namingSchemes[r.URL.Query().Get("names")]
	if !ok {
		http.Error(w, "names must be strimzi or confluent", http.StatusBadRequest)
		return
	}
	selected, ok := roles[r.URL.Query().Get("role")]
	if !ok {
		http.Error(w, "role must be broker or controller", http.StatusBadRequest)
		return
	}
	processes.ServeHTTP(w, r)                    // process_* have the same names everywhere
	_, _ = w.Write(m.renderMBeans(as, selected)) // an error means that the client disconnected
}

// ofTopics reads a counter of each topic, and of all, which has no label, as in Kafka.
func ofTopics(of func(*partition.TopicTraffic) uint64) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		for i := range v.traffic {
			add(float64(of(&v.traffic[i])), v.traffic[i].Topic)
		}
		if v.source.Replicas != nil {
			add(float64(of(&v.total)))
		}
	}
}

// ofStore reads a metric of each tiered topic, and of all.
func ofStore(of func(*partition.StoreTraffic) uint64) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		for i := range v.stored {
			if v.own.has(v.stored[i].Topic) {
				add(float64(of(v.stored[i].Store)), v.stored[i].Topic)
			}
		}
		if len(v.stored) > 0 {
			add(float64(of(v.total.Store)))
		}
	}
}

// ofAllTopics reads a counter of all topics together.
func ofAllTopics(of func(*partition.TopicTraffic) uint64) func(*mbeanView, func(float64, ...string)) {
	return ofBroker(func(v *mbeanView) float64 { return float64(of(&v.total)) })
}

// ofLed reads a value of each partition led here. As in Kafka, it is 0 on the other replicas, so an offline partition keeps its series.
func ofLed(of func(*partitionState) int64) func(*mbeanView, func(float64, ...string)) {
	return ofReplicas(func(p *partitionState) int64 {
		if !p.leading {
			return 0
		}
		return of(p)
	})
}

// ofReplicas reads a value of each replica on this node. Those of topics without series of their own are summed up.
func ofReplicas(of func(*partitionState) int64) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		others := int64(0)
		for i := range v.hosted {
			if p := &v.hosted[i]; v.own.has(p.topic) {
				add(float64(of(p)), p.topic, strconv.Itoa(int(p.of.ID)))
			} else {
				others += of(p)
			}
		}
		if len(v.own.summed) > 0 {
			add(float64(others), otherTopics, "")
		}
	}
}

func ofSizes(v *mbeanView, add func(float64, ...string)) {
	others := int64(0)
	for i := range v.sizes {
		if l := &v.sizes[i]; v.own.has(l.TopicName()) {
			add(float64(l.bytes), l.TopicName(), strconv.Itoa(int(l.ID().Partition)))
		} else {
			others += l.bytes
		}
	}
	if len(v.own.summed) > 0 {
		add(float64(others), otherTopics, "")
	}
}

// ofBroker reads a metric that only brokers have.
func ofBroker(of func(*mbeanView) float64) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		if v.source.Replicas != nil {
			add(of(v))
		}
	}
}

// ofCluster reads a value of the whole cluster, on the one node that reports it.
func ofCluster(of func(*clusterCounts) int) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		if v.duty().cluster {
			add(float64(of(&v.cluster)))
		}
	}
}

// ofOfflinePartitions adds up over the nodes: the reporter counts the leaderless partitions, and each leader those on its failed disks.
func ofOfflinePartitions(v *mbeanView, add func(float64, ...string)) {
	if v.duty().cluster {
		add(float64(v.offline + v.cluster.offline))
	} else if v.offline > 0 {
		add(float64(v.offline))
	}
}

// ofNode reads a metric that every node has.
func ofNode(of func(*mbeanView) float64) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) { add(of(v)) }
}

// none is the value for a component that StreamBus does not have, and that therefore is never full, busy or waited for.
func none(*mbeanView) float64 { return 0 }

// ofRuntime reads one of Go's own metrics, under the one label that Java's has.
func ofRuntime(name, label string) func(*mbeanView, func(float64, ...string)) {
	return func(_ *mbeanView, add func(float64, ...string)) { add(runtimeValue(name), label) }
}

// ofProc reads a process metric from Linux's /proc.
func ofProc(file, name string) func(*mbeanView, func(float64, ...string)) {
	return func(_ *mbeanView, add func(float64, ...string)) {
		if n, ok := procValue(file, name); ok {
			add(n)
		}
	}
}

// quorumLeader is the node that leads the metadata quorum, -1 if this node knows of none.
func (v *mbeanView) quorumLeader() float64 {
	if id, _, ok := v.source.Controller(); ok {
		return float64(id)
	}
	return -1
}

// quorumEpoch keeps the last controller's epoch while there is none.
func (v *mbeanView) quorumEpoch() float64 {
	_, epoch, _ := v.source.Controller()
	return float64(max(epoch, v.m.quorum.elections.controllerEpoch.Load()))
}

// brokerState is Kafka's BrokerState. A node serves no metrics during startup, and a fenced broker of Kafka's remains RUNNING too.
func (v *mbeanView) brokerState() float64 {
	const running, pendingControlledShutdown = 3, 6
	if b, ok := v.source.Image().Broker(v.source.NodeID); ok && b.ShuttingDown {
		return pendingControlledShutdown
	}
	return running
}

// ofState reports this node's role in the metadata quorum as a label.
func ofState(v *mbeanView, add func(float64, ...string)) {
	state := "follower"
	if v.active {
		state = "leader"
	} else if v.quorumLeader() < 0 {
		state = "unattached"
	}
	add(1, state)
}

// ofGroups counts groups in a state, or all of them.
func ofGroups(state string) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		counts := v.groups()
		if counts == nil {
			return
		}
		n := counts[state]
		if state == "" {
			for _, in := range counts {
				n += in
			}
		}
		add(float64(n))
	}
}

// eachRequest visits the requests that were seen, as Kafka's RequestMetrics have them: fetches count twice.
func (v *mbeanView) eachRequest(visit func(name string, of *apiLatency)) {
	for key := range v.m.latencies.byAPI {
		if of := v.m.latencies.byAPI[key].Load(); of != nil {
			visit(requestName(key), of)
		}
	}
}

// quantiles are those that dashboards query.
var quantiles = []float64{0.50, 0.75, 0.95, 0.98, 0.99, 0.999}

// ofStage reads percentiles in milliseconds; ofQueue those of queues that do not exist.
func ofStage(s stage) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		v.eachRequest(func(name string, of *apiLatency) {
			for _, q := range quantiles {
				add(of.percentile(s, q).Seconds()*1000, name, strconv.FormatFloat(q, 'g', -1, 64))
			}
		})
	}
}

func ofQueue(v *mbeanView, add func(float64, ...string)) {
	v.eachRequest(func(name string, _ *apiLatency) {
		for _, q := range quantiles {
			add(0, name, strconv.FormatFloat(q, 'g', -1, 64))
		}
	})
}

func ofRequests(v *mbeanView, add func(float64, ...string)) {
	v.eachRequest(func(name string, of *apiLatency) { add(float64(of.requests.Load()), name) })
}

func ofErrors(v *mbeanView, add func(float64, ...string)) {
	v.m.broker.errorCounts.Range(func(key, count any) bool {
		k := key.(apiError)
		add(float64(count.(*atomic.Uint64).Load()), k.api, k.error)
		return true
	})
}

// ofListeners reads a metric of each listener.
func ofListeners(of func(*listenerCounts) float64) func(*mbeanView, func(float64, ...string)) {
	return func(v *mbeanView, add func(float64, ...string)) {
		v.m.broker.listeners.Range(func(name, counts any) bool {
			add(of(counts.(*listenerCounts)), name.(string), "0")
			return true
		})
	}
}
