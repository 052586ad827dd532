package controller

import (
	"cmp"
	"encoding/json"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// IcebergState records which Iceberg table a topic has, and the operator's requests for it. The zero value selects the topic's first table.
// It is stored as JSON.
type IcebergState struct {
	// Own is the table that this timeline creates. It has no Timeline, and has a Mode only while iceberg.mode is disabled.
	Own IcebergTable `json:"own,omitzero"`
	// Parent is the table that the topic had in the timeline RestoredFrom. It is the current table if TakenOver is set.
	Parent       *IcebergTable `json:"parent,omitempty"`
	RestoredFrom string        `json:"restoredFrom,omitempty"`
	TakenOver    bool          `json:"takenOver,omitempty"`
	// RestoredPartitions is the number of partitions at the restore point. Later ones share no records with Parent.
	RestoredPartitions int `json:"restoredPartitions,omitempty"`
	// Replay identifies the last request to replay the dead letters. A later request has a higher value.
	Replay int64 `json:"replay,omitempty"`
}

// IcebergTable distinguishes the tables of one topic.
type IcebergTable struct {
	Timeline string              `json:"timeline,omitempty"` // that created it
	Serial   uint64              `json:"serial,omitempty"`   // counts the earlier tables
	Mode     config.IcebergMode  `json:"mode,omitempty"`
	Start    []kafkaproto.Offset `json:"start,omitempty"` // by partition; 0 or absent: the log start offset
}

var icebergStateCodec = fieldCodec[IcebergState]{
	format: func(s IcebergState) string {
		text, _ := json.Marshal(s) // no field can fail
		return string(text)
	},
	parse: func(text string) (s IcebergState, ok bool) {
		err := json.Unmarshal([]byte(text), &s)
		return s, err == nil
	},
}

// IcebergState returns the state of a topic's Iceberg tables.
func (img *Image) IcebergState(id kafkaproto.TopicID) IcebergState {
	s := icebergStateField.get(img, id.String())
	if s.Parent == nil {
		return IcebergState{Own: s.Own, Replay: s.Replay}
	}
	// A forked clone has a copy of the state, but has no claim to the table. Its leader epochs repeat those of the original.
	if ancestors := img.Timeline().Ancestors; len(ancestors) == 0 || ancestors[0] != s.RestoredFrom {
		return IcebergState{Own: s.Own, Replay: s.Replay}
	}
	return s
}

// WithNewTable returns the state in which the topic has a new table that begins at start.
func (s IcebergState) WithNewTable(start []kafkaproto.Offset) IcebergState {
	s.Own = IcebergTable{Serial: s.Own.Serial + 1, Start: start}
	s.TakenOver = false
	return s
}

// SwapIcebergState replaces a topic's IcebergState. It fails unless the topic still has the mode and the old state, or already has the new
// state. The result is nil.
type SwapIcebergState struct {
	Topic    kafkaproto.TopicID
	Mode     config.IcebergMode
	Old, New IcebergState
	Table    string // if set, the topic is also bound to this table, as by BindIcebergTable
}

func (SwapIcebergState) command() {}

func (c SwapIcebergState) decide(d *decision) error {
	t, ok := d.img.TopicByID(c.Topic)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition.With("The topic was deleted.")
	}
	format := icebergStateCodec.format
	current := format(d.img.IcebergState(c.Topic))
	if current == format(c.New) {
		return nil
	}
	if current != format(c.Old) || config.IcebergModeOf(d.img.Config(TopicConfig, t.Name)) != c.Mode {
		return kafkaproto.ErrInvalidRequest.With("The Iceberg table of topic %s has changed meanwhile. Check its status, and run the command again.", t.Name)
	}
	d.emit(icebergStateField.set(c.Topic.String(), c.New))
	if c.Table != "" {
		BindIcebergTable{Topic: c.Topic, Table: c.Table}.emit(d)
	}
	return nil
}

func (c *SwapIcebergState) code(w *coder) {
	w.uuid((*[16]byte)(&c.Topic))
	w.str((*string)(&c.Mode))
	for _, state := range []*IcebergState{&c.Old, &c.New} {
		text := icebergStateCodec.format(*state)
		w.str(&text)
		if !w.reading {
			continue
		}
		var ok bool
		if *state, ok = icebergStateCodec.parse(text); !ok {
			w.fail("Iceberg state")
		}
	}
	w.str(&c.Table)
}

// changeIcebergMode unbinds a topic's table. A topic that gets another mode than it last had also gets a new table, even if an earlier
// table has that mode.
func (d *decision) changeIcebergMode(id kafkaproto.TopicID, from, to config.IcebergMode) {
	BindIcebergTable{Topic: id, Table: ""}.emit(d)
	s := d.img.IcebergState(id)
	switch last := cmp.Or(from, s.Own.Mode); {
	case last == "":
		return
	case to == "":
		s.Own.Mode = last
	case to == last:
		s.Own.Mode = ""
	default:
		s = s.WithNewTable(nil)
	}
	d.emit(icebergStateField.set(id.String(), s))
}

// inheritIcebergTables returns the events that make each topic's current table its parent table, when a restore forks the timeline.
func inheritIcebergTables(img *Image) (events []Event) {
	timeline := img.Timeline().ID
	for t := range img.Topics() {
		s := img.IcebergState(t.ID)
		parent := s.Own
		parent.Timeline = timeline
		parent.Mode = cmp.Or(config.IcebergModeOf(img.Config(TopicConfig, t.Name)), s.Own.Mode)
		if s.TakenOver {
			parent = *s.Parent
		}
		if parent.Mode != "" {
			events = append(events, icebergStateField.set(t.ID.String(), IcebergState{
				Own:    IcebergTable{Serial: parent.Serial, Mode: s.Own.Mode},
				Parent: &parent, RestoredFrom: timeline, RestoredPartitions: len(t.Partitions), Replay: s.Replay,
			}))
		}
	}
	return events
}
