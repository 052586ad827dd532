package controller

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Every type with a kind method is an event, and must have an entry in eventTypes that allocates it.
func TestEveryEventHasALevel(t *testing.T) {
	rows := map[string]bool{}
	for k, row := range eventTypes {
		if k == 0 {
			continue
		}
		if len(row.levels) == 0 {
			t.Errorf("kind %d has no level", k)
			continue
		}
		if e := row.empty(); e.kind() != eventKind(k) {
			t.Errorf("the row of kind %d makes a %T", k, e)
		} else {
			rows[reflect.TypeOf(e).Elem().Name()] = true
		}
		for v, level := range row.levels {
			if level > newestLevel || v > 0 && level < row.levels[v-1] {
				t.Errorf("version %d of kind %d begins at level %d", v, k, level)
			}
		}
	}
	found := 0
	for _, name := range eventsOfThePackage(t) {
		found++
		if !rows[name] {
			t.Errorf("%s is not in eventTypes", name)
		}
	}
	if found != len(rows) || found == 0 {
		t.Errorf("%d events, %d rows", found, len(rows))
	}
}

func eventsOfThePackage(t *testing.T) (names []string) {
	t.Helper()
	files, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if !strings.HasSuffix(f.Name(), ".go") || strings.HasSuffix(f.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), f.Name(), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			m, ok := decl.(*ast.FuncDecl)
			if !ok || m.Name.Name != "kind" || m.Recv == nil {
				continue
			}
			if p, ok := m.Recv.List[0].Type.(*ast.StarExpr); ok {
				names = append(names, p.X.(*ast.Ident).Name)
			}
		}
	}
	return names
}

// laterEvent simulates an event of a future release: its kind has no version at any existing level.
type laterEvent struct{ TopicDeleted }

func (*laterEvent) kind() eventKind { return eventKind(len(eventTypes)) }

func TestEventAboveFeatureLevelFailsCommand(t *testing.T) {
	img, _, err := NewImage().Replay(firstReleaseCluster())
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(img, Defaults{})
	d := &decision{Machine: m, img: img, now: time.Unix(1, 0)}
	d.emit(&ProducerIDsAllocated{Next: 1})
	d.emit(&laterEvent{})
	d.emit(&ProducerIDsAllocated{Next: 2})
	if !errors.Is(d.unsupported, kafkaproto.ErrUnsupportedVersion) {
		t.Errorf("emitted: %v", d.unsupported)
	}
	if err := d.applyEmitted(); !errors.Is(err, kafkaproto.ErrUnsupportedVersion) {
		t.Errorf("settled: %v", err)
	}
	if _, _, err := img.Replay([]Event{&laterEvent{}}); !errors.Is(err, ErrMisfit) {
		t.Errorf("replayed: %v", err)
	}
}

// A node of the first release must be able to read each batch, and each snapshot, that is written below level 1.
func TestLevelZeroWritesFirstReleaseVersions(t *testing.T) {
	events := append(firstReleaseCluster(), &BrokerRegistered{Broker{ID: 1, Features: SupportedFeatures()}})
	before := NewImage().Batch(1, events).Encode(nil)
	raise := append(events, &FeatureChanged{Name: StreambusVersion, Level: 1, Epoch: 4}, events[len(events)-1])
	after := NewImage().Batch(1, raise).Encode(nil)
	for name, data := range map[string]struct {
		bytes        []byte
		withFeatures int
	}{"before": {before, 0}, "in the batch that raises the level": {after, 1}} {
		b, err := DecodeBatch(data.bytes)
		if err != nil {
			t.Fatal(err)
		}
		withFeatures := 0
		for _, e := range b.Events {
			if r, ok := e.(*BrokerRegistered); ok && r.Broker.Features != nil {
				withFeatures++
			}
		}
		if withFeatures != data.withFeatures {
			t.Errorf("%s: %d registrations with features, want %d", name, withFeatures, data.withFeatures)
		}
	}
}
