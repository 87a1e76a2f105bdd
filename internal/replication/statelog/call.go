package statelog

import "time"

// callTimeout bounds one attempt at the Call of a journal.Effect.
const callTimeout = 8 * time.Second
