package limit

import "fmt"

const (
	// ElementBytes estimates the memory of one decoded field or list element.
	ElementBytes = 64
	valueBytes   = 64 << 20
)

// ErrValue is the error for a value that exhausts a NewValueBudget.
var ErrValue = fmt.Errorf("the value nests too deeply or expands to more than %d MiB", valueBytes>>20)

// NewValueBudget returns the budget for converting one value. Its steps are bytes of memory.
func NewValueBudget() *Budget { return &Budget{Steps: valueBytes} }
