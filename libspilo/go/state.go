package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"strconv"
	"time"
)

// A MemberRole is the part that a member has in the cluster.
type MemberRole string

// The roles of members. A role of a later library is "unknown".
const (
	MemberReplica       MemberRole = "replica"        // Commits do not wait for this member.
	MemberLeader        MemberRole = "leader"         // It holds the lock.
	MemberStandbyLeader MemberRole = "standby_leader" // It holds the lock of a standby cluster.
	MemberSyncStandby   MemberRole = "sync_standby"   // Commits wait for this member.
	MemberQuorumStandby MemberRole = "quorum_standby" // Commits wait for some of these members.
)

var memberRoles = map[C.int]MemberRole{
	C.SPILO_MEMBER_REPLICA:        MemberReplica,
	C.SPILO_MEMBER_LEADER:         MemberLeader,
	C.SPILO_MEMBER_STANDBY_LEADER: MemberStandbyLeader,
	C.SPILO_MEMBER_SYNC_STANDBY:   MemberSyncStandby,
	C.SPILO_MEMBER_QUORUM_STANDBY: MemberQuorumStandby,
}

// A Member is a node, as it has last described itself in the store.
type Member struct {
	Name             string
	Role             MemberRole
	State            string // Of PostgreSQL: "running", "streaming", "stopped", …
	Host             string
	Port             int
	APIURL           string
	Timeline         int64
	Lag              int64             // The bytes of WAL that it lacks. -1: unknown, or the primary.
	PendingRestart   bool              // A changed parameter takes effect only after a restart.
	Tags             map[string]string // A value that is not a string is written as JSON.
	ScheduledRestart time.Time
	Site             string   // Its zone.
	Unfit            []string // What it lacks: a logical slot, a library or a locale.
}

// A ScheduledSwitchover is the order of ScheduleSwitchover.
type ScheduledSwitchover struct {
	At        time.Time
	Candidate string // Empty: the best member.
}

// A State is the cluster at one moment.
type State struct {
	Leader              *Member  // The one of Members that holds the lock, or nil.
	Members             []Member // In the order of their names.
	Paused              bool     // Automatic failover is off.
	ScheduledSwitchover *ScheduledSwitchover
}

// Member finds a member by its name, or gives nil.
func (s State) Member(name string) *Member {
	for i := range s.Members {
		if s.Members[i].Name == name {
			return &s.Members[i]
		}
	}
	return nil
}

// State reads the leader, the members and the scheduled operations from the store.
func (c *Client) State(ctx context.Context) (State, error) {
	return c.readState(ctx, func(h cClient, k *call, out **C.spilo_state) C.int {
		return C.spilo_client_state(h, k.limit(toRead), out, k.error)
	})
}

// WaitOptions tell what Wait waits for. Set at most one of Leader, Member and Members.
type WaitOptions struct {
	Leader  bool   // Wait only until a member runs as the leader.
	Member  string // Wait only until this member leads, or streams and has caught up.
	State   string // Wait for this state of Member instead, such as "stopped".
	Members int    // The healthy cluster must have at least so many members.
}

// Wait waits until the cluster is healthy, and returns its state. Without a deadline it gives up after
// five minutes. The reason of ErrTimedOut tells what is missing.
func (c *Client) Wait(ctx context.Context, o WaitOptions) (State, error) {
	return c.readState(ctx, func(h cClient, k *call, out **C.spilo_state) C.int {
		options := k.options("leader", switchOption(o.Leader), "member", o.Member, "state", o.State,
			"members", strconv.Itoa(o.Members))
		return C.spilo_client_wait(h, options, k.limit(5*time.Minute), out, k.error)
	})
}

func (c *Client) readState(
	ctx context.Context, function func(cClient, *call, **C.spilo_state) C.int,
) (State, error) {
	var found *C.spilo_state
	err := c.handle.call(ctx, func(h cClient, k *call) C.int { return function(h, k, &found) })
	if err != nil {
		return State{}, err
	}
	defer C.spilo_state_free(found)
	return stateOf(found), nil
}

// A Change is the new state of a cluster, or the reason why the cluster cannot be read.
type Change struct {
	State State
	Err   error
}

// Watch sends the present state, and then each change. A change of only Lag does not count. If the
// store cannot be read, the watch sends one error, and later the state. The channel keeps only the
// latest change, so a slow reader builds no backlog. The end of ctx ends the watch, and closes the
// channel. The watches of a process share their threads and connections.
func (c *Client) Watch(ctx context.Context) (<-chan Change, error) {
	changes := make(chan Change, 1)
	cell := newCell(changes)
	var watch *C.spilo_watch
	err := c.handle.now(func(h cClient, k *call) C.int {
		return C.spilo_client_watch(h, onChange, cell, &watch, k.error)
	})
	if err != nil {
		freeCell(cell)
		return nil, err
	}
	go func() {
		<-ctx.Done()
		C.spilo_watch_close(watch)
		freeCell(cell)
		close(changes)
	}()
	return changes, nil
}

func stateOf(s *C.spilo_state) State {
	state := State{Members: rows(s.members, s.member_count, memberOf), Paused: s.paused != 0}
	if s.leader != nil {
		state.Leader = state.Member(C.GoString(s.leader.name))
	}
	if s.switchover_at_ms != 0 {
		candidate := C.GoString(s.switchover_candidate)
		state.ScheduledSwitchover = &ScheduledSwitchover{date(s.switchover_at_ms), candidate}
	}
	return state
}

func memberOf(m *C.spilo_member) Member {
	tags := map[string]string{}
	for pairs := texts(m.tags); len(pairs) > 0; pairs = pairs[2:] {
		tags[pairs[0]] = pairs[1]
	}
	return Member{
		Name:             C.GoString(m.name),
		Role:             named(memberRoles, m.role),
		State:            C.GoString(m.state),
		Host:             C.GoString(m.host),
		Port:             int(m.port),
		APIURL:           C.GoString(m.api_url),
		Timeline:         int64(m.timeline),
		Lag:              int64(m.lag),
		PendingRestart:   m.pending_restart != 0,
		Tags:             tags,
		ScheduledRestart: date(m.restart_at_ms),
		Site:             C.GoString(m.site),
		Unfit:            texts(m.unfit),
	}
}
