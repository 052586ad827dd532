package replicacheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	stateFile    = "replica-check.json"
	stateVersion = 1
	// saveInterval is how long the time of a comparison may stay unsaved.
	saveInterval = time.Minute
)

// stored is the content of stateFile (log/docs/format/meta.md).
type stored struct {
	Version   int             `json:"version"`
	Sequence  int64           `json:"sequence"`  // the highest one marks the newest copy
	Compacted map[string]bool `json:"compacted"` // the ids of topics that were ever compacted
	Findings  []finding       `json:"findings"`  // replaced, never modified
	// Compared has the Unix time in seconds of each local replica's last conclusive comparison, by kafkaproto.TopicPartition.String.
	Compared map[string]int64 `json:"compared,omitempty"`
	// RunStarted is when the last background run began. ResumeAt is the topic that it has reached, and empty once it is complete.
	RunStarted time.Time `json:"runStarted,omitzero"`
	ResumeAt   string    `json:"resumeAt,omitempty"`
	// ResumePartition is the partition that the run has reached in that topic.
	ResumePartition kafkaproto.PartitionID `json:"resumePartition,omitempty"`
}

type finding struct {
	Topic     kafkaproto.TopicID     `json:"topic"`
	Partition kafkaproto.PartitionID `json:"partition"`
	Detail    string                 `json:"detail"`
}

func (f finding) id() kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Topic: f.Topic, Partition: f.Partition}
}

// state is the data that a broker keeps across restarts. Every log directory has a copy.
type state struct {
	fs      env.FS
	dirs    []string
	changed chan struct{}

	mu    sync.Mutex
	data  stored
	saved int64 // the last sequence that was written
}

func loadState(files env.FS, dirs []string, logger *slog.Logger) *state {
	s := &state{fs: files, dirs: dirs, changed: make(chan struct{}, 1), data: stored{Version: stateVersion}}
	for _, dir := range dirs {
		path := filepath.Join(dir, stateFile)
		switch data, err := readState(files, path); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			logger.Warn("cannot read the state of the replica check, relying on the other replicas", "file", path, "error", err)
		case data.Sequence > s.data.Sequence:
			s.data = data
		}
	}
	if s.data.Compacted == nil {
		s.data.Compacted = map[string]bool{}
	}
	if s.data.Compared == nil {
		s.data.Compared = map[string]int64{}
	}
	s.saved = s.data.Sequence
	return s
}

func readState(files env.FS, path string) (data stored, err error) {
	text, err := files.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &data)
	}
	if err == nil && data.Version != stateVersion {
		err = fmt.Errorf("unsupported version %d", data.Version)
	}
	return data, err
}

func (s *state) update(change func(*stored)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.data)
	s.data.Sequence++
	s.signal()
}

// noteCompared does not signal, because a run would then rewrite the file once per partition.
func (s *state) noteCompared(id kafkaproto.TopicPartition, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data.Compared[id.String()] = at.Unix()
	s.data.Sequence++
}

func (s *state) lastCompared(id kafkaproto.TopicPartition) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seconds, ok := s.data.Compared[id.String()]
	return time.Unix(seconds, 0).UTC(), ok
}

// dropDeleted forgets the comparisons of deleted partitions. mu is held.
func (s *state) dropDeleted(image *controller.Image) {
	if len(s.data.Compared) == 0 {
		return
	}
	kept := make(map[string]int64, len(s.data.Compared))
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			key := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}.String()
			if at, ok := s.data.Compared[key]; ok {
				kept[key] = at
			}
		}
	}
	s.data.Compared = kept
}

func (s *state) signal() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

func (s *state) wasCompacted(topic kafkaproto.TopicID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data.Compacted[topic.String()]
}

func (s *state) findings() []finding {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data.Findings
}

func (s *state) lastRun() (started time.Time, resumeAt runPosition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data.RunStarted, runPosition{s.data.ResumeAt, s.data.ResumePartition}
}

// save writes the state if it has changed, omitting deleted topics. It succeeds if at least one copy was written. Only
// one goroutine calls it.
func (s *state) save(image *controller.Image) error {
	s.mu.Lock()
	if s.data.Sequence == s.saved {
		s.mu.Unlock()
		return nil
	}
	s.dropDeleted(image)
	data := s.data
	data.Compacted = maps.Clone(data.Compacted)
	data.Compared = maps.Clone(data.Compared)
	s.mu.Unlock()
	compacted := data.Compacted
	data.Compacted = map[string]bool{}
	for t := range image.Topics() {
		if id := t.ID.String(); compacted[id] {
			data.Compacted[id] = true
		}
	}
	text, err := json.Marshal(data)
	if err != nil {
		return err
	}
	for _, dir := range s.dirs {
		if failure := s.fs.WriteFileAtomic(filepath.Join(dir, stateFile), text); failure != nil {
			err = failure
		} else {
			s.saved = data.Sequence
		}
	}
	if s.saved == data.Sequence {
		return nil
	}
	s.signal()
	return err
}
