package backup

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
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
