package limit

// exampleBytes is the approximate size of the largest example.
const exampleBytes = 128 << 10

// NewExampleBudget returns the budget for generating an example of a schema's values. Its steps are bytes, and each element costs ElementBytes.
func NewExampleBudget() *Budget { return &Budget{Steps: exampleBytes} }
