package iceberg

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
)

const (
	// taskTime is how long a backlog keeps a worker from other topics, and how much work a failed commit wastes.
	taskTime = 10 * time.Second
	// minPartitionTime is a partition's smallest share of taskTime. Shorter turns would discard the read-ahead of tiered data.
	minPartitionTime = 2 * time.Second
	// maxWorkerWait leaves a task the time to finish. In a long queue, each task would otherwise start just before its timeout.
	maxWorkerWait    = roundTimeout / 4
	maxSchemaChanges = 16
)

// task is a broker's part of a round.
type task struct {
	Topic   string              `json:"topic"`
	Table   string              `json:"table"`            // its id
	Layout  *translate.Layout   `json:"layout,omitempty"` // with Leads
	Leads   []partitionPosition `json:"leads,omitempty"`
	Follows []partitionPosition `json:"follows,omitempty"`

	AwaitSchemas bool `json:"awaitSchemas,omitempty"` // see schemaWait
}

type partitionPosition struct {
	Partition int32    `json:"partition"`
	Position  position `json:"position"`
}

// taskResult has files with exactly the committed records between the task's positions and its own.
type taskResult struct {
	Partitions    []partitionResult  `json:"partitions,omitempty"`
	Files         []spec.DataFile    `json:"files,omitempty"`
	DeadLetters   []spec.DataFile    `json:"deadLetters,omitempty"`
	SchemaChanges []json.RawMessage  `json:"schemaChanges,omitempty"` // that the next records need
	AwaitsSchema  *partitionPosition `json:"awaitsSchema,omitempty"`
	Reasons       reasonCounts       `json:"reasons,omitempty"` // of DeadLetters
}

type partitionResult struct {
	partitionPosition
	End   kafkaproto.Offset   `json:"end"` // of the records that consumers could read; 0 if unknown
	Gaps  []icebergstatus.Gap `json:"gaps,omitempty"`
	Error string              `json:"error,omitempty"` // the position is valid nonetheless
}

var errOtherTable = errors.New("the topic has another table in this broker's metadata")

func (s *Service) runTask(ctx context.Context, work *task) (taskResult, error) {
	var result taskResult
	t, ok := s.topicNamed(s.o.Image(), work.Topic)
	if !ok || t.table.ID != work.Table {
		return result, errOtherTable
	}
	for _, from := range slices.Concat(work.Leads, work.Follows) {
		switch p, err := s.partition(t, from.Partition); {
		case err != nil:
		case !from.Position.started():
			p.Holds.Table.Unset()
		default:
			p.Holds.Table.Set(from.Position.Offset, from.Position.epoch())
		}
	}
	if err := t.config.Mode.Check(s.o.Config); err != nil || work.Layout == nil {
		return result, err
	}
	result.Partitions = make([]partitionResult, len(work.Leads))
	var behind []*cursor
	for i, from := range work.Leads {
		result.Partitions[i].partitionPosition = from
		c := &cursor{partitionResult: &result.Partitions[i], clock: s.o.Env.Clock, firstOwnEpoch: firstOwnEpoch(t.Topic)}
		if int(from.Partition) < len(t.start) {
			c.tableStart = t.start[from.Partition]
		}
		p, err := s.partition(t, from.Partition)
		if err == nil {
			err = c.open(p)
		}
		if err != nil {
			c.Error = err.Error()
		} else if c.Position.Offset < c.End {
			behind = append(behind, c)
		}
	}
	if len(behind) == 0 {
		return result, nil
	}
	if err := s.o.Warehouse.tables.CheckVisible(ctx, t.table); err != nil { // no sweep would delete the files of each retry
		return result, err
	}
	err := s.translate(ctx, t, work, behind, &result)
	return result, err
}

func (s *Service) partition(t *topic, id int32) (*partition.Partition, error) {
	return s.o.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(id)})
}

// newTranslator returns a translator for the records of the cursors, or for dead letters if there are none.
func (s *Service) newTranslator(ctx context.Context, t *topic, work *task, cursors []*cursor, onReject func(reason string)) (*translate.Translator, error) {
	return translate.New(ctx, translate.Options{
		Topic: t.Name, Layout: *work.Layout, AwaitSchemas: work.AwaitSchemas, Registry: s.o.Registry, MemoryBytes: s.limits.translatorBytes(),
		Put: func(deadLetters bool, content objstore.Content) (string, error) {
			id := t.table
			id.DeadLetters = deadLetters
			return s.o.Warehouse.tables.PutData(ctx, id, content)
		},
		OnReject: onReject, MayUseSchema: s.o.MayUseSchema, ForeignIDs: s.checkSchemaIDs(t.Topic, cursors),
	})
}

// translate advances the cursors, and adds the files of their records to the result.
func (s *Service) translate(ctx context.Context, t *topic, work *task, cursors []*cursor, result *taskResult) (err error) {
	defer s.recoverAs(&err)
	wait, cancel := context.WithTimeout(ctx, maxWorkerWait)
	defer cancel()
	if s.limits.workers.acquire(wait) != nil {
		return context.Cause(ctx) // if it is nil, the records remain as a backlog
	}
	defer s.limits.workers.release()
	result.Reasons = reasonCounts{}
	out, err := s.newTranslator(ctx, t, work, cursors, result.Reasons.counter())
	if err != nil {
		return err
	}
	clock := s.o.Env.Clock
	deadline := clock.Now().Add(taskTime)
	buffers := &readBuffers{records: recordBuffer{maxBytes: s.limits.decompressedBytes()}}
	first := int(s.o.Env.Rand.Uint64() % uint64(len(cursors))) // the last ones may get no turn
	for i := 0; i < len(cursors) && clock.Now().Before(deadline); i++ {
		c := cursors[(first+i)%len(cursors)]
		share := max(deadline.Sub(clock.Now())/time.Duration(len(cursors)-i), minPartitionTime)
		err := c.copyTo(ctx, out, buffers, share)
		if evolve, ok := errors.AsType[*translate.EvolveError](err); ok {
			result.addSchemaChange(evolve.Change)
			if survey := out.NewSurvey(); survey != nil {
				_ = c.fork().copyTo(ctx, survey, buffers, share) // an error only ends the survey; the next round reads the same records
				result.addSchemaChange(survey.Change())
			}
		} else if errors.Is(err, translate.ErrFull) {
			break
		} else if err != nil {
			c.Error = err.Error()
			if errors.Is(err, translate.ErrUnknownSchema) {
				result.AwaitsSchema = &c.partitionPosition
			}
		}
	}
	result.Files, result.DeadLetters, err = out.Close()
	return err
}

func (r *taskResult) addSchemaChange(change json.RawMessage) {
	known := slices.ContainsFunc(r.SchemaChanges, func(c json.RawMessage) bool { return bytes.Equal(c, change) })
	if !known && len(r.SchemaChanges) < maxSchemaChanges {
		r.SchemaChanges = append(r.SchemaChanges, change)
	}
}

// recoverAs turns a panic into an error. A record or file that triggers a bug in a decoder would otherwise crash each broker that takes over.
func (s *Service) recoverAs(err *error) {
	if cause := recover(); cause != nil {
		s.o.Logger.Error("panic in Iceberg translation", "cause", cause, "stack", string(debug.Stack()))
		*err = fmt.Errorf("internal error: %v", cause)
	}
}
