package machine

import "time"

// Step is one step of a coordinator's machine while it is being decided. The machine hands it to each of its parts that has a
// say, and what they call here becomes the step's Result. A machine keeps one Step for its whole life: Begin, then End.
type Step struct {
	Now time.Time
	// BatchBytes is how large the records may be that are written all or none, keys and values together.
	BatchBytes int
	// Result is what has been decided so far.
	Result Result[Record]

	replies []Reply // memory for the next results
}

// replyBlock is how many replies are allocated at once: most steps have one.
const replyBlock = 64

// Begin starts a step at a time.
func (s *Step) Begin(now time.Time) { s.Now = now }

// End gives away what was decided.
func (s *Step) End() Result[Record] {
	r := s.Result
	s.Result = Result[Record]{}
	return r
}

// Answer answers the input that came with a ticket, in this step or an earlier one.
func (s *Step) Answer(t Ticket, value any, err error) {
	if s.Result.Replies == nil {
		if len(s.replies) == 0 {
			s.replies = make([]Reply, replyBlock)
		}
		s.Result.Replies, s.replies = s.replies[:0:1], s.replies[1:]
	}
	s.Result.Replies = append(s.Result.Replies, Reply{Ticket: t, Value: value, Err: err})
}

// Record writes a record.
func (s *Step) Record(r Record) { s.Result.Records = append(s.Result.Records, r) }

// Size is how large the records are that were written so far.
func (s *Step) Size() int { return SizeOf(s.Result.Records) }

// SizeOf is how large records are, keys and values together.
func SizeOf(records []Record) (n int) {
	for _, r := range records {
		n += len(r.Key) + len(r.Value)
	}
	return n
}

// AllowParts lets records that do not fit into one batch be written in several. It is for steps whose first records are valid without the others.
func (s *Step) AllowParts() { s.Result.Loose = s.Result.Loose || s.Size() > s.BatchBytes }

// Note tells operators of something. attrs are keys and values by turns.
func (s *Step) Note(text string, attrs ...any) {
	s.Result.Notes = append(s.Result.Notes, Note{Text: text, Attrs: attrs})
}

// Timer sets the timer of a key; a zero time removes it.
func (s *Step) Timer(key string, at time.Time) {
	s.Result.Timers = append(s.Result.Timers, Timer{Key: key, At: at})
}

// Send sends a message to whoever leads a place.
func (s *Step) Send(to Place, message any) {
	s.Result.Sends = append(s.Result.Sends, Send{To: to, Message: message})
}
