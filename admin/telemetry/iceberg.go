package telemetry

import (
	"maps"
	"sync"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// Indexes of icebergFamilies. The counters precede icebergLag.
const (
	icebergRecords = iota
	icebergDeadLetters
	icebergBytes
	icebergCommits
	icebergFailures
	icebergLag
	icebergMissing
	icebergLastCommit
)

var icebergFamilies = [...]family{
	icebergRecords:     {"streambus_iceberg_records_total", "counter", "Records committed to the Iceberg table.", []string{"topic"}},
	icebergDeadLetters: {"streambus_iceberg_dead_letters_total", "counter", "Records committed as dead letters.", []string{"topic"}},
	icebergBytes:       {"streambus_iceberg_bytes_total", "counter", "Bytes of the data files of new records.", []string{"topic"}},
	icebergCommits:     {"streambus_iceberg_commits_total", "counter", "Commits to the Iceberg table, without maintenance.", []string{"topic"}},
	icebergFailures:    {"streambus_iceberg_failures_total", "counter", "Commit attempts that failed for some or all partitions.", []string{"topic"}},
	icebergLag:         {"streambus_iceberg_lag_records", "gauge", "Offsets that the table lacked after the last commit attempt.", []string{"topic"}},
	icebergMissing:     {"streambus_iceberg_missing_offsets", "gauge", "Offsets that were deleted before they reached the table.", []string{"topic"}},
	icebergLastCommit:  {"streambus_iceberg_last_commit_timestamp_seconds", "gauge", "Unix time of the table's last commit.", []string{"topic"}},
}

type icebergValues [len(icebergFamilies)]int64

type icebergCounters struct{ total, scraped icebergValues }

// icebergSeries serves the metrics of the topics that this broker commits.
type icebergSeries struct {
	status func() []icebergstatus.Topic // never called with mu held

	mu       sync.Mutex
	counters map[string]*icebergCounters
	other    icebergValues // sums up increments, so that it does not fall when a topic leaves; see monotonicTotal
}

// IcebergRound counts a round of a topic's committer.
func (m *Metrics) IcebergRound(r icebergstatus.Round) {
	s := &m.iceberg
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counters == nil {
		s.counters = map[string]*icebergCounters{}
	}
	if s.counters[r.Topic] == nil {
		s.counters[r.Topic] = &icebergCounters{}
	}
	total := &s.counters[r.Topic].total
	total[icebergRecords] += r.Records
	total[icebergDeadLetters] += r.DeadLetters
	total[icebergBytes] += r.Bytes
	total[icebergCommits] += int64(bit(r.Committed))
	total[icebergFailures] += int64(bit(r.Err != nil))
}

// prune drops the counters of topics that this broker no longer commits.
func (s *icebergSeries) prune() {
	s.mu.Lock()
	gone := maps.Clone(s.counters)
	s.mu.Unlock()
	if len(gone) == 0 || s.status == nil {
		return
	}
	for _, t := range s.status() {
		delete(gone, t.Topic)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for topic := range gone {
		delete(s.counters, topic)
	}
}

func (*icebergSeries) families() (all []*family) {
	for i := range icebergFamilies {
		all = append(all, &icebergFamilies[i])
	}
	return all
}

func (s *icebergSeries) read() reading { return icebergReading{s, s.status()} }

type icebergReading struct {
	series *icebergSeries
	topics []icebergstatus.Topic
}

func (r icebergReading) countSeries(add func(string, int)) {
	for i := range r.topics {
		add(r.topics[i].Topic, len(icebergFamilies))
	}
}

func (r icebergReading) write(dst []byte, own *selection) []byte {
	if len(r.topics) == 0 {
		return dst
	}
	labels, values := r.series.collect(r.topics, own)
	for i := range icebergFamilies {
		dst = labels.write(dst, &icebergFamilies[i], func(row int) (float64, bool) {
			return float64(values[row][i]), i != icebergLastCommit || values[row][i] > 0
		})
	}
	return dst
}

// collect returns a row for each selected topic, and one for the sum of any others.
func (s *icebergSeries) collect(topics []icebergstatus.Topic, own *selection) (labels rows, values []icebergValues) {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.other[icebergLag:])
	for _, t := range topics {
		var now, before icebergValues
		if c := s.counters[t.Topic]; c != nil {
			now = c.total
			before = c.scraped
			c.scraped = c.total
		}
		now[icebergLag] = t.Lag
		now[icebergMissing] = t.MissingOffsets
		if !own.has(t.Topic) {
			for i := range now {
				s.other[i] += now[i] - before[i]
			}
			continue
		}
		now[icebergLastCommit] = t.LastCommit.Unix()
		labels.add(icebergFamilies[0].labels, t.Topic)
		values = append(values, now)
	}
	if len(values) < len(topics) {
		labels.add(icebergFamilies[0].labels, otherTopics)
		values = append(values, s.other)
	}
	return labels, values
}
