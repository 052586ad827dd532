package ownership

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

var errRejected = errors.New("the controller rejects the command")

func (c *cluster) bindingOptions(prefix string) BindingOptions {
	return BindingOptions{
		Clock: env.System().Clock, Logger: slog.New(slog.DiscardHandler), Image: c.machine.Image,
		Store: c.bucket.Store(prefix, objstore.Options{Env: env.System(), Attempts: 1}),
		Submit: func(_ context.Context, command controller.Command) (any, error) {
			applied, err := c.fault()
			if applied {
				c.apply(command)
			}
			return nil, err
		},
	}
}

func (c *cluster) storeBinding(tiered bool) *Binding {
	return NewStoreBinding(c.bindingOptions(""), func(*controller.Image) bool { return tiered })
}

func (c *cluster) warehouseBinding() *Binding { return NewWarehouseBinding(c.bindingOptions("")) }

// bindingKind states the released form of a binding.
type bindingKind struct {
	start    func(*cluster) *Binding
	object   string
	recorded func(*controller.Image) bool
	missing  string // part of the error of Check
}

func forEachBinding(t *testing.T, test func(*cluster, bindingKind)) {
	for name, kind := range map[string]bindingKind{
		"store": {func(c *cluster) *Binding { return c.storeBinding(true) }, "clusters/C", controller.StoreBound, "lacks the object clusters/C"},
		"warehouse": {
			(*cluster).warehouseBinding, "iceberg-C.marker", controller.BindWarehouse{Marker: "mem://bucket/iceberg-C.marker"}.Applied,
			"mem://bucket/iceberg-C.marker is missing: check that the warehouse is mounted",
		},
	} {
		t.Run(name, func(t *testing.T) { test(newCluster(t), kind) })
	}
}

func TestBindWritesMarkerBeforeRecord(t *testing.T) {
	forEachBinding(t, func(c *cluster, kind bindingKind) {
		submits := 0
		c.fault = func() (bool, error) {
			submits++
			if names := c.bucket.Names(""); !slices.Equal(names, []string{kind.object}) || string(c.bucket.Peek(kind.object)) != "\n" {
				c.Errorf("the store has %q when the record is submitted, want %s with a newline", names, kind.object)
			}
			return true, nil
		}
		for range 2 { // the second binding is that of a restarted node
			b := kind.start(c)
			c.check(b.Bind(c.Context()))
			c.check(b.Check(c.Context()))
		}
		if recorded := kind.recorded(c.machine.Image()); !recorded || submits != 1 {
			c.Errorf("recorded: %v after %d commands, want true after 1", recorded, submits)
		}
	})
}

func TestBindRecordsNothingIfMarkerWriteFails(t *testing.T) {
	forEachBinding(t, func(c *cluster, kind bindingKind) {
		c.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Status: http.StatusForbidden} })
		if err := kind.start(c).Bind(c.Context()); err == nil || kind.recorded(c.machine.Image()) {
			c.Errorf("got %v, recorded: %v; want an error and no record", err, kind.recorded(c.machine.Image()))
		}
	})
}

func TestCheckRejectsEmptyStoreUntilMarkerIsCreated(t *testing.T) {
	forEachBinding(t, func(c *cluster, kind bindingKind) {
		c.check(kind.start(c).Bind(c.Context()))
		c.bucket = c.emptyBucket()
		b := kind.start(c)
		c.check(b.Bind(c.Context()))
		if err := b.Check(c.Context()); err == nil || !strings.Contains(err.Error(), kind.missing) {
			c.Errorf("got %v, want %q", err, kind.missing)
		}
		if names := c.bucket.Names(""); len(names) > 0 {
			c.Errorf("wrote %q to the wrong store", names)
		}
		c.bucket.Poke(kind.object, []byte{})
		c.check(b.Check(c.Context()))
	})
}

func TestRetryBindEndsAfterFirstSuccess(t *testing.T) {
	forEachBinding(t, func(c *cluster, kind bindingKind) {
		submits := 0
		c.fault = func() (bool, error) {
			if submits++; submits == 1 {
				return false, errRejected
			}
			return true, nil
		}
		kind.start(c).RetryBind(c.Context())
		if recorded := kind.recorded(c.machine.Image()); !recorded || submits != 2 {
			c.Errorf("recorded: %v after %d commands, want true after 2", recorded, submits)
		}
	})
}

func TestOnlyWarehouseCheckRequiresRecord(t *testing.T) {
	c := newCluster(t)
	c.fault = func() (bool, error) { return false, errRejected }
	if err := c.warehouseBinding().Check(t.Context()); !errors.Is(err, errRejected) {
		t.Errorf("warehouse: got %v, want %v", err, errRejected)
	}
	b := c.storeBinding(true)
	c.check(b.Check(t.Context()))
	c.check(b.o.Store.Delete(t.Context(), "clusters/C"))
	if err := b.Check(t.Context()); !errors.Is(err, timeline.ErrWrongStore) {
		t.Errorf("store that lost its unrecorded marker: got %v, want %v", err, timeline.ErrWrongStore)
	}
}

func TestClusterWithoutTieredTopicsMovesToAnotherStore(t *testing.T) {
	c := newCluster(t)
	c.check(c.storeBinding(false).Bind(t.Context()))
	c.bucket = c.emptyBucket()
	b := c.storeBinding(false)
	c.check(b.Bind(t.Context()))
	c.check(b.Check(t.Context()))
}

func TestEachWarehouseURLIsBoundSeparately(t *testing.T) {
	c := newCluster(t)
	for _, prefix := range []string{"a", "b"} {
		c.check(NewWarehouseBinding(c.bindingOptions(prefix)).Check(t.Context()))
	}
	if got, want := c.bucket.Names(""), []string{"a/iceberg-C.marker", "b/iceberg-C.marker"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
