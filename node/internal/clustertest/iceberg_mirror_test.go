package clustertest

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const (
	// schemaOne is schema 1 and a length of one byte. As "bytes", the length is part of the value.
	schemaOne        = "\x00\x00\x00\x00\x01\x02"
	foreignSchemaIDs = "belong to the source's registry"
)

// icebergMirror has a table on a mirror. Schema 1 is "string" at the source, and "bytes" in the mirror's own registry.
type icebergMirror struct {
	*icebergTest
	disk   env.FS
	source *icebergTest
}

func newIcebergMirror(t *testing.T) *icebergMirror {
	w := &icebergMirror{icebergTest: newIcebergTest(t), disk: env.NewMem()}
	w.source = &icebergTest{w.backupTest, t.TempDir()}
	w.source.startOn(env.NewMem(), withRegistry...)
	w.source.register("orders-value", "string")
	w.source.create(1, 1, "iceberg.mode=disabled")
	w.source.send(schemaOne+"a", schemaOne+"b")
	w.startOn(w.disk, withRegistry...)
	w.register("local-value", "bytes")
	w.link("orders")
	testwait.Until(t, "the mirror exists", func() bool {
		_, ok := w.node.Quorum().LatestImage().Topic("orders")
		return ok
	})
	w.alter("iceberg.mode", "schema")
	w.expectWaiting()
	return w
}

func (w *icebergTest) register(subject, avroType string) {
	w.Helper()
	registry := w.api()
	registry.header = map[string][]string{"Content-Type": {"application/json"}}
	registry.must("POST /schema-registry/subjects/"+subject+"/versions", `{"schema":"\"`+avroType+`\""}`)
}

// link mirrors one topic with a link of the same name.
func (w *icebergMirror) link(topic string) {
	w.Helper()
	_, err := operations.AskLink(w.Context(), target(w.T, w.node), operations.LinkRequest{
		Op: "create", Mode: "readable", Name: topic, Source: &operations.LinkAccess{Bootstrap: []string{w.source.node.Addr()}}, Settings: operations.LinkSettings{Topics: topic},
	})
	w.check(err)
}

func (w *icebergMirror) expectWaiting() {
	w.Helper()
	status := w.awaitStatus("an error or a result", func(s icebergstatus.Topic) bool { return s.Error != "" || s.Records+s.DeadLetters > 0 })
	if status.Records+status.DeadLetters > 0 {
		w.Fatal("the source's records were decoded with this cluster's schemas")
	}
	w.awaitError(foreignSchemaIDs)
}

// mirrorSchemas replaces the cluster's own registry with that of w.source.
func (w *icebergMirror) mirrorSchemas() {
	w.api().must("DELETE /schema-registry/v1/owner", "")
	testwait.NoError(w.T, func() error {
		_, err := kadm.NewClient(w.client).DeleteTopic(w.Context(), "_schemas")
		return err
	})
	w.link("_schemas")
}

func TestIcebergMirrorWaitsUntilTheSourcesSchemasAreMirrored(t *testing.T) {
	w := newIcebergMirror(t)
	w.mirrorSchemas()
	w.expect("ab")
}

func TestIcebergMirrorUsesTheConfiguredRegistry(t *testing.T) {
	w := newIcebergMirror(t)
	stopNode(t, w.node)
	w.startOn(w.disk, append(withRegistry, "schema.registry.url=http://"+w.source.node.AdminAddr()+"/schema-registry")...)
	w.expect("ab")
}

func TestIcebergFormerMirrorDecodesOnlyItsOwnRecords(t *testing.T) {
	for _, op := range []string{"promote", "switch"} {
		t.Run(op, func(t *testing.T) {
			w := newIcebergMirror(t)
			w.source = &icebergTest{w.backupTest, t.TempDir()} // a third cluster, whose schemas do not help
			w.source.startOn(env.NewMem(), withRegistry...)
			w.source.register("other-value", "bytes")
			w.mirrorSchemas()
			testwait.NoError(t, func() error {
				_, err := operations.AskLink(t.Context(), target(t, w.node), operations.LinkRequest{Op: op, Name: "orders", MaxLag: 1000, HoldMillis: 10_000, Force: true})
				return err
			})
			w.awaitStatus("another remedy or a result", func(s icebergstatus.Topic) bool { return strings.Contains(s.Error, "new table") || s.Records > 0 })
			w.expectWaiting()

			w.api().must("POST /v1/topics/orders/iceberg:new-table", `{"from":"now"}`)
			w.send("\x00\x00\x00\x00\x01c")
			w.expect("c")
		})
	}
}

func TestIcebergFormerMirrorReplaysOnlyItsOwnDeadLetters(t *testing.T) {
	w := newIcebergMirror(t)
	empty := &icebergTest{w.backupTest, t.TempDir()}
	empty.startOn(env.NewMem(), withRegistry...)
	restart := func(settings ...string) {
		stopNode(t, w.node)
		w.startOn(w.disk, append(settings, withRegistry...)...)
	}
	restart("schema.registry.url=http://" + empty.node.AdminAddr() + "/schema-registry")
	w.awaitStatus("the mirrored dead letters", func(s icebergstatus.Topic) bool { return s.DeadLetters == 2 })
	testwait.NoError(t, func() error {
		_, err := operations.AskLink(t.Context(), target(t, w.node), operations.LinkRequest{Op: "promote", Name: "orders", Force: true})
		return err
	})
	w.send("\x00\x00\x00\x00\x01c")
	w.awaitStatus("the topic's own dead letter", func(s icebergstatus.Topic) bool { return s.DeadLetters == 3 })

	restart()
	w.awaitStatus("the table runs", func(s icebergstatus.Topic) bool { return s.State == icebergstatus.Running })
	w.api().must("POST /v1/topics/orders/iceberg:replay", "{}")
	status := w.awaitStatus("the replay ends", func(s icebergstatus.Topic) bool { return s.Replay != nil && s.Replay.ID > 0 && s.Replay.Done })
	if status.Replay.Rows != 1 || status.Replay.Rejected != 2 {
		t.Fatalf("%+v, want one row, and the two mirrored records rejected again", *status.Replay)
	}
	w.expect("c")
}
