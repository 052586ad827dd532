package arch

import "testing"

func TestNoImportRegistersOnTheDefaultMux(t *testing.T) {
	for _, s := range sources(t) {
		for _, im := range s.imports() {
			if !s.test && s.file.Name.Name != "main" && (im == "net/http/pprof" || im == "expvar") {
				t.Errorf("%s imports %s, which adds unauthenticated routes to every program that embeds StreamBus", s.path, im)
			}
		}
	}
}
