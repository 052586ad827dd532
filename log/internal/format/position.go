package format

import "fmt"

// Position identifies a byte in the WAL: the file number is in the upper 32 bits, and the byte offset within the file
// in the lower 32. A larger position was written later.
type Position uint64

// At returns the position of a byte in a file.
func At(file uint32, off int64) Position { return Position(uint64(file)<<32 | uint64(uint32(off))) }

func (p Position) File() uint32  { return uint32(p >> 32) }
func (p Position) Offset() int64 { return int64(uint32(p)) }

func (p Position) String() string { return fmt.Sprintf("%d:%d", p.File(), p.Offset()) }
