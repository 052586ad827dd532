package iceberg

import (
	"context"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/kafkaproto"
)

// Alter starts a new table for a topic, or a replay of its dead letters. It only changes the cluster metadata, on which the topic's committer
// then acts. The caller must have authorized the request.
func (s *Service) Alter(ctx context.Context, req icebergstatus.AlterRequest) (resp icebergstatus.AlterResponse, err error) {
	t, swap, err := s.beginSwap(req.Topic)
	if err != nil {
		return resp, err
	}
	switch req.Action {
	case icebergstatus.NewTable:
		start, err := startOffsets(t, req.Start)
		if err != nil {
			return resp, err
		}
		swap.New = swap.Old.WithNewTable(start)
	case icebergstatus.ReplayLetters:
		if swap.Mode == "" {
			return resp, kafkaproto.ErrResourceNotFound.With("topic %s has no Iceberg table: set its iceberg.mode", t.Name)
		}
		// A counter would repeat its values after a restore.
		swap.New.Replay = max(swap.Old.Replay+1, s.o.Env.Clock.Now().UnixMilli())
		resp.Replay = swap.New.Replay
	default:
		return resp, kafkaproto.ErrInvalidRequest.With("unknown action %.40q", req.Action)
	}
	if _, err := s.o.Submit(ctx, swap); err != nil {
		return resp, err
	}
	s.o.Logger.Info("altered an Iceberg table", "topic", t.Name, "action", req.Action)
	if current, ok := s.topic(s.o.Image(), t.ID); ok {
		resp.Location = s.o.Warehouse.tables.Location(current.table)
	}
	return resp, nil
}

// beginSwap returns a topic, and a command that leaves its state as it is.
func (s *Service) beginSwap(name string) (*controller.Topic, controller.SwapIcebergState, error) {
	image := s.o.Image()
	t, ok := image.Topic(name)
	if !ok {
		return nil, controller.SwapIcebergState{}, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s does not exist", name)
	}
	if s.o.Warehouse == nil {
		return nil, controller.SwapIcebergState{}, kafkaproto.ErrInvalidRequest.With("broker %d has no iceberg.warehouse.url", s.o.NodeID)
	}
	state := image.IcebergState(t.ID)
	return t, controller.SwapIcebergState{Topic: t.ID, Mode: config.IcebergModeOf(image.Config(controller.TopicConfig, name)), Old: state, New: state}, nil
}

func startOffsets(t *controller.Topic, byPartition map[int32]int64) ([]kafkaproto.Offset, error) {
	if len(byPartition) == 0 {
		return nil, nil
	}
	start := make([]kafkaproto.Offset, len(t.Partitions))
	for partition, offset := range byPartition {
		if partition < 0 || int(partition) >= len(start) || offset < 0 {
			return nil, kafkaproto.ErrInvalidRequest.With("topic %s has no offset %d in partition %d", t.Name, offset, partition)
		}
		start[partition] = kafkaproto.Offset(offset)
	}
	return start, nil
}
