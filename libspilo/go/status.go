package spilo

// #include <spilo/spilo.h>
import "C"

// A ServerState is the state of an agent's PostgreSQL server.
type ServerState string

// The states of a server.
const (
	ServerUnknown  ServerState = "unknown"
	ServerStopped  ServerState = "stopped"
	ServerCrashed  ServerState = "crashed"
	ServerStarting ServerState = "starting"
	ServerRunning  ServerState = "running"
	ServerStopping ServerState = "stopping"
	ServerHung     ServerState = "hung"
)

var serverStates = map[C.int]ServerState{
	C.SPILO_SERVER_UNKNOWN:  ServerUnknown,
	C.SPILO_SERVER_STOPPED:  ServerStopped,
	C.SPILO_SERVER_CRASHED:  ServerCrashed,
	C.SPILO_SERVER_STARTING: ServerStarting,
	C.SPILO_SERVER_RUNNING:  ServerRunning,
	C.SPILO_SERVER_STOPPING: ServerStopping,
	C.SPILO_SERVER_HUNG:     ServerHung,
}

// A Status is what an agent knows about its node at one moment.
type Status struct {
	Role          Role
	Server        ServerState
	Streaming     bool  // The node is a replica that receives WAL.
	Lag           int64 // The bytes that a replica has not replayed. -1: unknown, or the primary.
	StoreAnswers  bool
	StoreProblem  string // Empty while the store answers.
	Leader        string
	Rule          string // The current decision: one of the names that `spiloctl rules` lists.
	Sentence      string // For people: what the node does, and why.
	NeedsOperator bool
}

// Status does not wait, so a readiness probe can call it.
func (a *Agent) Status() (Status, error) {
	var s *C.spilo_status
	err := a.service.now(func(h cAgent, k *call) C.int { return C.spilo_agent_status(h, &s, k.error) })
	if err != nil {
		return Status{}, err
	}
	defer C.spilo_status_free(s)
	return Status{
		Role:          named(roles, s.role),
		Server:        named(serverStates, s.server),
		Streaming:     s.streaming != 0,
		Lag:           int64(s.lag),
		StoreAnswers:  s.store_answers != 0,
		StoreProblem:  C.GoString(s.store_problem),
		Leader:        C.GoString(s.leader),
		Rule:          C.GoString(s.rule),
		Sentence:      C.GoString(s.sentence),
		NeedsOperator: s.needs_operator != 0,
	}, nil
}
