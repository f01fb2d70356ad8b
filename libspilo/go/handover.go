package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"time"
)

// A Phase is a step of a long operation, as a member has recorded it. The OnPhase of an operation
// gets each phase on the calling goroutine.
type Phase struct {
	Member   string
	Name     string        // Such as "handing over". A later release can have other phases.
	Sentence string        // What the member does, and why.
	After    time.Duration // Since the first phase.
}

// Risks tells what the cluster is known to lose if a candidate becomes the leader.
type Risks struct {
	Commits string   // A sentence. Without a synchronous mode, an empty text is no promise.
	Slots   []string // A sentence for each logical slot that the candidate lacks.
}

// Risks asks the members what would be lost if candidate became the leader now.
func (c *Client) Risks(ctx context.Context, candidate string) (risks Risks, err error) {
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		commits, slots := k.textInto(&risks.Commits), k.linesInto(&risks.Slots)
		return C.spilo_client_risks(h, k.text(candidate), k.limit(toRead), commits, slots, k.error)
	})
	return risks, err
}

// SwitchoverOptions are the options of Switchover.
type SwitchoverOptions struct {
	Leader      string // Do nothing unless this member leads. Set it if you repeat a call.
	NoTerminate bool   // Fail instead of terminating a long transaction.
	Site        string // Without a candidate: choose the best member of this zone.
	OnPhase     func(Phase)
	Terminate   bool // The routers do not run the terminated work again.
}

// Switchover moves the lock from a healthy leader to candidate, or to the best member if candidate
// is empty. It returns the name of the new leader when that member accepts writes.
func (c *Client) Switchover(
	ctx context.Context, candidate string, o SwitchoverOptions,
) (leader string, err error) {
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		options := k.options("no_terminate", switchOption(o.NoTerminate), "site", o.Site,
			"terminate", switchOption(o.Terminate))
		return C.spilo_client_switchover_with(h, k.optional(o.Leader), k.optional(candidate),
			options, onPhase, k.phases(o.OnPhase), k.limit(toChange), k.textInto(&leader), k.error)
	})
	return leader, err
}

// FailoverOptions are the options of Failover.
type FailoverOptions struct {
	Leader     string // Do nothing unless this member leads.
	AcceptLoss bool   // Go on although commits would be lost.
	OnPhase    func(Phase)
}

// Failover makes candidate the leader, even if the cluster has none, and waits for its promotion.
func (c *Client) Failover(ctx context.Context, candidate string, o FailoverOptions) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		flags := flag(C.SPILO_ACCEPT_LOSS, o.AcceptLoss)
		return C.spilo_client_failover(h, k.optional(o.Leader), k.text(candidate), flags,
			onPhase, k.phases(o.OnPhase), k.limit(toChange), k.error)
	})
}

// ScheduleOptions are the options of ScheduleSwitchover.
type ScheduleOptions struct {
	Leader string // Do nothing unless this member leads.
}

// ScheduleSwitchover orders a switchover to candidate, or to the best member, for a date.
func (c *Client) ScheduleSwitchover(
	ctx context.Context, at time.Time, candidate string, o ScheduleOptions,
) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_schedule_switchover(h, C.int64_t(at.UnixMilli()),
			k.optional(o.Leader), k.optional(candidate), k.limit(toChange), k.error)
	})
}

// FlushSwitchover withdraws the scheduled or pending change of the leader, if there is one.
func (c *Client) FlushSwitchover(ctx context.Context) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_flush_switchover(h, k.limit(toChange), k.error)
	})
}

// A StandbySource is the source of a standby cluster's WAL. It needs Host, Port or RestoreCommand.
type StandbySource struct {
	Host            string // Of several, separated by commas, the primary is used.
	Port            string // One port, or one for each host.
	RestoreCommand  string
	PrimarySlotName string
	// Lose the commits that only this cluster has after this position, which a refusal names.
	Discard string
}

// LossOptions are the options of a call that is refused if commits or logical slots may be lost.
type LossOptions struct {
	AcceptLoss bool // Go on nevertheless.
	OnPhase    func(Phase)
}

// DemoteCluster makes the cluster a standby of an external server or of a WAL archive.
func (c *Client) DemoteCluster(ctx context.Context, s StandbySource, o LossOptions) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		source := k.options("host", s.Host, "port", s.Port, "restore_command", s.RestoreCommand,
			"primary_slot_name", s.PrimarySlotName, "discard", s.Discard)
		return C.spilo_client_demote_cluster(h, source, flag(C.SPILO_ACCEPT_LOSS, o.AcceptLoss),
			onPhase, k.phases(o.OnPhase), k.limit(2*time.Minute), k.error)
	})
}

// PromoteCluster gives a standby cluster a primary. Demote or stop the other site first: two sites
// do not fence each other.
func (c *Client) PromoteCluster(ctx context.Context, o LossOptions) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_promote_cluster(h, flag(C.SPILO_ACCEPT_LOSS, o.AcceptLoss),
			onPhase, k.phases(o.OnPhase), k.limit(2*time.Minute), k.error)
	})
}
