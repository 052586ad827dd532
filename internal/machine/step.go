package machine

import "time"

// Step accumulates the Result of the current step of a coordinator's machine. The machine passes it to each component
// that takes part in the step. A machine reuses one Step for its whole life, calling Begin and End for each input.
type Step struct {
	Now time.Time
	// Paused is the sum of the machine's Paused inputs.
	Paused time.Duration
	// BatchBytes is the maximum total size of the keys and values that can be written atomically.
	BatchBytes int
	// Result is the output of the step so far.
	Result Result[Record]

	replies []Reply // preallocated memory for later results
}

// replyBlock is the number of replies allocated at once. Most steps have exactly one, so this saves an allocation per
// step.
const replyBlock = 64

// Begin starts a step at the given time.
func (s *Step) Begin(now time.Time) { s.Now = now }

// End returns the step's Result and resets it for the next step.
func (s *Step) End() Result[Record] {
	r := s.Result
	s.Result = Result[Record]{}
	return r
}

// Reply adds the reply to request t, which may have arrived in this step or an earlier one.
func (s *Step) Reply(t Ticket, value any, err error) {
	if s.Result.Replies == nil {
		if len(s.replies) == 0 {
			s.replies = make([]Reply, replyBlock)
		}
		s.Result.Replies, s.replies = s.replies[:0:1], s.replies[1:]
	}
	s.Result.Replies = append(s.Result.Replies, Reply{Ticket: t, Value: value, Err: err})
}

// Record adds a record to write.
func (s *Step) Record(r Record) { s.Result.Records = append(s.Result.Records, r) }

// Size returns the total size of the step's records so far.
func (s *Step) Size() int { return SizeOf(s.Result.Records) }

// SizeOf returns the total size of the records' keys and values.
func SizeOf(records []Record) (n int) {
	for _, r := range records {
		n += len(r.Key) + len(r.Value)
	}
	return n
}

// AllowParts sets Result.Loose if the records so far exceed BatchBytes. Each record must be valid without those that
// follow it.
func (s *Step) AllowParts() { s.Result.Loose = s.Result.Loose || s.Size() > s.BatchBytes }

// Note adds a log message for operators. attrs are alternating keys and values.
func (s *Step) Note(text string, attrs ...any) {
	s.Result.Notes = append(s.Result.Notes, Note{Text: text, Attrs: attrs})
}

// Timer sets the timer with the given key. A zero time cancels it.
func (s *Step) Timer(key string, at time.Time) {
	s.Result.Timers = append(s.Result.Timers, Timer{Key: key, At: at})
}

// Send adds a message for the leader of a partition.
func (s *Step) Send(to Place, message any) {
	s.Result.Sends = append(s.Result.Sends, Send{To: to, Message: message})
}
