package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"time"
)

// WorkOptions tell how a restart or an upgrade treats running work. By default the call waits for
// DDL, and for the dumps and writers that were long when the call began.
type WorkOptions struct {
	NoTerminate bool // Also wait for long transactions.
	Terminate   bool // Wait for nothing.
	// After this time, or half the time until the deadline, the call fails and names the work.
	// Zero: ten minutes.
	Wait time.Duration
}

func (o WorkOptions) pairs(more ...string) []string {
	return append(more, "no_terminate", switchOption(o.NoTerminate),
		"terminate", switchOption(o.Terminate), "wait", secondsOption(o.Wait))
}

// RestartOptions are the options of Restart and ScheduleRestart. If a condition does not hold, the
// call gives ErrConflict.
type RestartOptions struct {
	IfPending    bool          // Only if a changed parameter needs a restart.
	IfOlderThan  string        // Only if PostgreSQL is older than this version, such as "17.4".
	StartTimeout time.Duration // A primary that needs longer to start is failed over.
	Work         WorkOptions
	OnPhase      func(Phase) // ScheduleRestart has no phases.
}

func (o RestartOptions) pairs() []string {
	return o.Work.pairs("if_pending", switchOption(o.IfPending), "if_older_than", o.IfOlderThan,
		"start_timeout", secondsOption(o.StartTimeout))
}

// Restart restarts the PostgreSQL server of a member, and waits until it runs again.
func (c *Client) Restart(ctx context.Context, member string, o RestartOptions) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_restart_with(h, k.text(member), k.options(o.pairs()...),
			onPhase, k.phases(o.OnPhase), k.limit(5*time.Minute), k.error)
	})
}

// ScheduleRestart orders a restart for a date. The member tests the conditions then.
func (c *Client) ScheduleRestart(
	ctx context.Context, at time.Time, member string, o RestartOptions,
) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_schedule_restart(h, C.int64_t(at.UnixMilli()), k.text(member),
			k.options(o.pairs()...), k.limit(toChange), k.error)
	})
}

// FlushRestart withdraws the scheduled restart of a member, if there is one.
func (c *Client) FlushRestart(ctx context.Context, member string) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_flush_restart(h, k.text(member), k.limit(toChange), k.error)
	})
}

// RollingRestartOptions are the options of RollingRestart and RollingRestartOf.
type RollingRestartOptions struct {
	IfPending   bool   // Restart a member only if a changed parameter needs it.
	IfOlderThan string // Restart the servers that are older than this version, such as "17.4".
	Work        WorkOptions
	OnPhase     func(Phase)
}

func (o RollingRestartOptions) pairs() []string {
	return o.Work.pairs("if_pending", switchOption(o.IfPending), "if_older_than", o.IfOlderThan)
}

// RollingRestart restarts the replicas one by one, switches over, and waits until all members
// stream. It returns the restarted members. You can repeat the call after any failure.
func (c *Client) RollingRestart(ctx context.Context, o RollingRestartOptions) ([]string, error) {
	return c.roll(ctx, nil, o)
}

// RollingRestartOf is RollingRestart for some members. An empty list restarts none.
func (c *Client) RollingRestartOf(
	ctx context.Context, members []string, o RollingRestartOptions,
) ([]string, error) {
	var chosen []string
	for _, member := range members {
		if member == "" {
			return nil, newError(ErrInvalidArgument, "the name of a member is empty")
		}
		chosen = append(chosen, "member", member)
	}
	if chosen == nil { // in C, an empty list means all members
		return nil, nil
	}
	return c.roll(ctx, chosen, o)
}

func (c *Client) roll(
	ctx context.Context, pairs []string, o RollingRestartOptions,
) (restarted []string, err error) {
	pairs = append(pairs, o.pairs()...)
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_rolling_restart(h, k.options(pairs...),
			onPhase, k.phases(o.OnPhase), k.limit(time.Hour), k.linesInto(&restarted), k.error)
	})
	return restarted, err
}

// Reload makes a member read its configuration file again.
func (c *Client) Reload(ctx context.Context, member string) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_reload(h, k.text(member), k.limit(toChange), k.error)
	})
}

// ReinitOptions are the options of Reinit.
type ReinitOptions struct {
	Force      bool // Cancel a running task, and delete even commits that the leader lacks.
	FromLeader bool // Take the base backup from the leader, whatever the tag clonefrom says.
	OnPhase    func(Phase)
}

// Reinit replaces the data of a replica with a new base backup, and waits until it gets WAL again.
func (c *Client) Reinit(ctx context.Context, member string, o ReinitOptions) error {
	flags := flag(C.SPILO_REINIT_FORCE, o.Force) | flag(C.SPILO_REINIT_FROM_LEADER, o.FromLeader)
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_reinit(h, k.text(member), flags,
			onPhase, k.phases(o.OnPhase), k.limit(24*time.Hour), k.error)
	})
}

// RemoveMember forgets a member that is gone, and drops its slots. The warnings are about commits.
func (c *Client) RemoveMember(ctx context.Context, member string) (warnings []string, err error) {
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		out := k.linesInto(&warnings)
		return C.spilo_client_remove_member(h, k.text(member), k.limit(toChange), out, k.error)
	})
	return warnings, err
}
