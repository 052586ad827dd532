package backup

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

func TestACopyLeavesOutATopicThatIsDeletedMeanwhile(t *testing.T) {
	from, to := objstore.NewMem(env.System().Clock), objstore.NewMem(env.System().Clock)
	gone, stays := "C/log/a/0/"+tier.ManifestName, "C/log/b/0/"+tier.ManifestName
	from.Poke(gone, []byte("x"))
	from.Poke(stays, []byte("x"))
	from.SetFaults(func(call, name string) objstore.Fault {
		if call == "get" && strings.HasSuffix(name, gone) {
			from.Poke(gone, nil)
		}
		return objstore.Fault{}
	})
	o := objstore.Options{Env: env.System(), Attempts: 1}
	if _, err := Copy(t.Context(), from.Store("", o), to.Store("", o), func(int64) {}); err != nil {
		t.Fatal(err)
	}
	if names := to.Names(""); len(names) != 1 || names[0] != stays {
		t.Errorf("copied are %q", names)
	}
}

func TestCopyProtectsTheDestination(t *testing.T) { bubble.Test(t, testCopyProtectsTheDestination) }

func testCopyProtectsTheDestination(t *testing.T) {
	const manifest = "C/log/a/0/" + tier.ManifestName
	current := (&tier.Manifest{Epoch: 2, Counter: 5}).Encode()
	for name, c := range map[string]struct {
		object string
		source []byte
		want   string
	}{
		"newer manifest":   {manifest, (&tier.Manifest{Epoch: 2, Counter: 6}).Encode(), ""},
		"tiered again":     {manifest, (&tier.Manifest{Epoch: 2, Counter: 1, Start: 9}).Encode(), ""},
		"older counter":    {manifest, (&tier.Manifest{Epoch: 2, Counter: 4}).Encode(), "newer version"},
		"older epoch":      {manifest, (&tier.Manifest{Epoch: 1, Counter: 9}).Encode(), "newer version"},
		"corrupt manifest": {manifest, current[1:], "is not copied"},
		"empty source":     {manifest, nil, "no backup"},
		"different size":   {chunkName("C", 1, 1, 0, true), []byte("x"), "verify both"},
	} {
		from, to := objstore.NewMem(env.System().Clock), objstore.NewMem(env.System().Clock)
		from.Poke(c.object, c.source)
		to.Poke(c.object, current)
		o := objstore.Options{Env: env.System(), Attempts: 1}
		_, err := Copy(t.Context(), from.Store("", o), to.Store("", o), func(int64) {})
		kept := bytes.Equal(to.Peek(c.object), current)
		if fails := c.want != ""; kept != fails || (err != nil) != fails || fails && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: destination kept: %v, error %v; want %q", name, kept, err, c.want)
		}
	}
}

func TestInterruptedCopyHasNoRoundWithoutMetadata(t *testing.T) {
	from, to := objstore.NewMem(env.System().Clock), objstore.NewMem(env.System().Clock)
	from.Poke(chunkName("C", 1, 1, 0, true), []byte("x"))
	from.Poke("C"+metadataFolder+timeName(1), []byte("x"))
	to.SetFaults(func(_, name string) (f objstore.Fault) {
		if strings.Contains(name, metadataFolder) {
			f.Status = 503
		}
		return f
	})
	o := objstore.Options{Env: env.System(), Attempts: 1}
	if _, err := Copy(t.Context(), from.Store("", o), to.Store("", o), func(int64) {}); err == nil || len(to.Names("")) > 0 {
		t.Errorf("copied %q, error %v", to.Names(""), err)
	}
}

func TestCopyContinuesAfterNewerManifest(t *testing.T) {
	from, to := newPointStore(t), newPointStore(t)
	const advanced, behind = "C/log/a/0/" + tier.ManifestName, "C/log/b/0/" + tier.ManifestName
	older, newer := (&tier.Manifest{Epoch: 1}).Encode(), (&tier.Manifest{Epoch: 2}).Encode()
	from.bucket.Poke(advanced, older)
	to.bucket.Poke(advanced, newer)
	from.bucket.Poke(behind, newer)
	to.bucket.Poke(behind, older)
	got, err := Copy(t.Context(), from.store, to.store, func(int64) {})
	if !errors.Is(err, ErrDestinationNewer) || got.Newer != 1 || !bytes.Equal(to.bucket.Peek(advanced), newer) || !bytes.Equal(to.bucket.Peek(behind), newer) {
		t.Errorf("%+v, %v", got, err)
	}
}
