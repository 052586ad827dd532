package log

// How other components use the catalog, which the sealer owns and guards with its lock.

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
)

// withCatalog calls use while the catalog does not change. The writer needs the same lock, so use must be short, and must neither do I/O
// nor take a lock of the engine. It must not keep the catalog, but may keep its files, which are immutable.
func (s *sealer) withCatalog(use func(*catalog.Catalog)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use(&s.catalog)
}

// fileInfo returns the catalog's record of a file, nil if there is none. The caller must not modify it.
func (s *sealer) fileInfo(id uint32) *catalog.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.catalog.Infos[id]
}

// sealedFiles returns the files in the index, sorted by number. It includes linked files only if linked is set.
func (s *sealer) sealedFiles(linked bool) []catalog.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	var files []catalog.File
	for _, f := range s.catalog.Infos {
		if linked || f.Kind != format.FileLinked {
			files = append(files, *f)
		}
	}
	slices.SortFunc(files, func(a, b catalog.File) int { return cmp.Compare(a.ID, b.ID) })
	return files
}
