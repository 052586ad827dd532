package jobs

import "testing"

func TestRepeatedWorkIsNotProgress(t *testing.T) {
	advances := 0
	task := NewTask(func() { advances++ })
	for _, c := range []struct{ steps, want int }{{3, 3}, {3, 3}, {1, 3}, {5, 5}} {
		ctx := task.Attempt(t.Context())
		for range c.steps {
			AddProgress(ctx, 10)
		}
		AddProgress(t.Context(), 100)
		if advances != c.want {
			t.Fatalf("%d advances after an attempt of %d steps, want %d", advances, c.steps, c.want)
		}
	}
}
