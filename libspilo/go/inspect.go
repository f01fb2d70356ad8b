package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"encoding/json"
	"time"
)

// A TimelineSwitch is the end of a timeline. Each promotion ends one.
type TimelineSwitch struct {
	Timeline  int64
	LSN       uint64 // Its last WAL position, in bytes.
	Reason    string // From PostgreSQL's history file.
	At        time.Time
	NewLeader string
}

// History reads the promotions of the past, the oldest first.
func (c *Client) History(ctx context.Context) ([]TimelineSwitch, error) {
	var found *C.spilo_history
	err := c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_history(h, k.limit(toRead), &found, k.error)
	})
	if err != nil {
		return nil, err
	}
	defer C.spilo_history_free(found)
	return rows(found.switches, found.count, func(s *C.spilo_timeline_switch) TimelineSwitch {
		return TimelineSwitch{
			Timeline:  int64(s.timeline),
			LSN:       uint64(s.lsn),
			Reason:    C.GoString(s.reason),
			At:        date(s.at_ms),
			NewLeader: C.GoString(s.new_leader),
		}
	}), nil
}

// A Decision is what the agent of a member has decided.
type Decision struct {
	At       time.Time // By the member's clock.
	Member   string
	Rule     string          // One of the names that `spiloctl rules` lists.
	Sentence string          // What the member does, and why.
	Event    string          // The event that has caused the decision.
	Inputs   json.RawMessage // The facts that the rule has seen.
}

// An Explanation is the answer of Why.
type Explanation struct {
	Decisions []Decision // Of all members, the oldest first.
	Current   []Decision // In force on each member that has answered.
	Notes     []string   // For example, that a member does not answer.
}

// Why asks the members what they have decided, and why.
func (c *Client) Why(ctx context.Context) (Explanation, error) {
	var found *C.spilo_explanation
	err := c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_why(h, k.limit(toRead), &found, k.error)
	})
	if err != nil {
		return Explanation{}, err
	}
	defer C.spilo_explanation_free(found)
	return Explanation{
		Decisions: rows(found.decisions, found.decision_count, decisionOf),
		Current:   rows(found.current, found.current_count, decisionOf),
		Notes:     lines(C.GoString(found.notes)),
	}, nil
}

func decisionOf(d *C.spilo_decision) Decision {
	return Decision{
		At:       date(d.at_ms),
		Member:   C.GoString(d.member),
		Rule:     C.GoString(d.rule),
		Sentence: C.GoString(d.sentence),
		Event:    C.GoString(d.event),
		Inputs:   append(json.RawMessage(nil), C.GoString(d.inputs)...), // nil is valid, "" is not
	}
}

// A MemberVersion is the software that a member runs.
type MemberVersion struct {
	Member   string
	Libspilo string // Empty also if the member runs Patroni.
	Patroni  string // The version that the member runs, or is compatible with.
	Postgres int    // As server_version_num, such as 170004.
	Problem  string // Why the versions are unknown.
}

// Versions asks the members for their versions.
func (c *Client) Versions(ctx context.Context) ([]MemberVersion, error) {
	var found *C.spilo_versions
	err := c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_versions(h, k.limit(toRead), &found, k.error)
	})
	if err != nil {
		return nil, err
	}
	defer C.spilo_versions_free(found)
	return rows(found.members, found.count, func(v *C.spilo_member_version) MemberVersion {
		return MemberVersion{
			Member:   C.GoString(v.member),
			Libspilo: C.GoString(v.libspilo),
			Patroni:  C.GoString(v.patroni),
			Postgres: int(v.postgres),
			Problem:  C.GoString(v.problem),
		}
	}), nil
}

// A ClusterEvent is a command, or a change of the leader or of a setting.
type ClusterEvent struct {
	Time     time.Time
	Kind     string // "command", "setting" or "leader".
	What     string // The command, or the name of the setting.
	OldValue string `json:"old_value"` // Of the setting, or the old leader. A secret is "<hidden>".
	NewValue string `json:"new_value"`
	Outcome  string // "done", "refused", "failed" or "unknown".
	User     string // As the client has named it.
	Login    string // The user of the REST interface, which a member has verified.
	Address  string
	Node     string // The member that has taken the request.
	Reason   string
}

// Events reads the latest commands and changes, the oldest first.
func (c *Client) Events(ctx context.Context) (events []ClusterEvent, err error) {
	var found []struct {
		ClusterEvent
		TimeMS int64 `json:"time_ms"`
	}
	err = c.readJSON(ctx, &found, func(h cClient, k *call, out **C.char) C.int {
		return C.spilo_client_events(h, k.limit(toRead), out, k.error)
	})
	for _, row := range found {
		row.Time = time.UnixMilli(row.TimeMS)
		events = append(events, row.ClusterEvent)
	}
	return events, err
}

// A Session is a session of PostgreSQL.
type Session struct {
	Member      string
	PID         int
	User        string
	Database    string
	Application string
	Client      string // The real client's address, or "local" for a Unix socket.
	Port        int
	Router      string // The address of the router in between.
	State       string
	Statement   string // The first word of its last statement.

	TransactionSeconds int64  `json:"transaction_seconds"` // -1: it has no transaction.
	WaitsFor           string `json:"waits_for"`           // Such as "Lock:relation".
	BlockedBy          []int  `json:"blocked_by"`          // 0: a prepared transaction.
}

// Sessions is the answer of Client.Sessions.
type Sessions struct {
	Sessions []Session
	Notes    []string // Why the list is incomplete.
}

// Sessions asks the members for their sessions.
func (c *Client) Sessions(ctx context.Context) (sessions Sessions, err error) {
	err = c.readJSON(ctx, &sessions, func(h cClient, k *call, out **C.char) C.int {
		return C.spilo_client_sessions(h, k.limit(toChange), out, k.error)
	})
	return sessions, err
}

// A FindingLevel tells how much a finding weighs.
type FindingLevel string

// The levels of findings. A later library can have further ones.
const (
	FindingProblem    FindingLevel = "problem"     // A guarantee, the data or security is at risk.
	FindingAdvice     FindingLevel = "advice"      // The risk depends on your network or priorities.
	FindingNotChecked FindingLevel = "not_checked" // The check could not be made.
)

// A Finding is a result of Doctor.
type Finding struct {
	Code    string // Such as "store-open". A code never changes.
	Level   FindingLevel
	Member  string // Empty: the cluster as a whole.
	Problem string // What is wrong, or why it was not checked.
	Fix     string
}

// Doctor checks whether the cluster is fit for production, and changes nothing.
func (c *Client) Doctor(ctx context.Context) (findings []Finding, err error) {
	err = c.readJSON(ctx, &findings, func(h cClient, k *call, out **C.char) C.int {
		return C.spilo_client_doctor(h, k.limit(toChange), out, k.error)
	})
	return findings, err
}

func (c *Client) readJSON(
	ctx context.Context, value any, function func(cClient, *call, **C.char) C.int,
) error {
	var text string
	err := c.handle.call(ctx, func(h cClient, k *call) C.int {
		return function(h, k, k.textInto(&text))
	})
	if err != nil {
		return err
	}
	return decode(text, value)
}
