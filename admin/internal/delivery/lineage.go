package delivery

import (
	"fmt"
	"math"
	"math/rand/v2"
)

// lineage identifies an uninterrupted series of commits of a partition by members that issue cursors. It lets a reset win over a saved
// cursor, even a reset to an offset that the member could have committed itself.
//
// The lineage is stored in the metadata of each commit, and in each cursor. Any other commit, such as a reset by any tool, removes it. The
// next member then stores a new one before it delivers a record, so that no earlier cursor ever matches again. 0 is none.
type lineage uint32

// lineageFormat includes the offset, in case a tool changes that and keeps the metadata.
const lineageFormat = "cursor:%x:%d"

func newLineage() lineage { return 1 + rand.N[lineage](math.MaxUint32) }

func (l lineage) metadata(offset int64) string {
	if l == 0 {
		return ""
	}
	return fmt.Sprintf(lineageFormat, l, offset)
}

// lineageOf reads the lineage of a committed offset.
func lineageOf(metadata string, offset int64) (l lineage) {
	var stored int64
	_, err := fmt.Sscanf(metadata, lineageFormat, &l, &stored)
	if err != nil || stored != offset {
		return 0
	}
	return l
}
