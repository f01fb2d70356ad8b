package spilo

// #include <spilo/spilo.h>
import "C"

import "context"

// A Plan tells what an operation would do now. A later library can add actions and kinds.
type Plan struct {
	Steps []PlanStep
	Risks []PlanRisk
}

// A PlanStep is one step of an operation.
type PlanStep struct {
	Action   string // "wait", "restart", "skip", "switchover" or "failover".
	Member   string // Of a switchover, the candidate. Empty: the members choose it.
	Sentence string
}

// A PlanRisk is something that an operation may cost.
type PlanRisk struct {
	Kind     string // Such as "commits", "slot" or "outage".
	Sentence string
}

// PlanSwitchover is the dry run of Switchover. Like each dry run, it changes nothing, and fails if it
// knows that the operation would be refused.
func (c *Client) PlanSwitchover(
	ctx context.Context, candidate string, o SwitchoverOptions,
) (Plan, error) {
	return c.plan(ctx, "switchover", "candidate", candidate, "leader", o.Leader, "site", o.Site,
		"no_terminate", switchOption(o.NoTerminate))
}

// PlanFailover is the dry run of Failover. A loss of commits is a risk, also without AcceptLoss.
func (c *Client) PlanFailover(
	ctx context.Context, candidate string, o FailoverOptions,
) (Plan, error) {
	return c.plan(ctx, "failover", "candidate", candidate, "leader", o.Leader)
}

// PlanRestart is the dry run of Restart.
func (c *Client) PlanRestart(ctx context.Context, member string, o RestartOptions) (Plan, error) {
	return c.plan(ctx, "restart", append(o.pairs(), "member", member)...)
}

// PlanRollingRestart is the dry run of RollingRestart.
func (c *Client) PlanRollingRestart(ctx context.Context, o RollingRestartOptions) (Plan, error) {
	return c.plan(ctx, "rolling_restart", o.pairs()...)
}

func (c *Client) plan(
	ctx context.Context, operation string, pairs ...string,
) (plan Plan, err error) {
	err = c.readJSON(ctx, &plan, func(h cClient, k *call, out **C.char) C.int {
		options := k.options(pairs...)
		return C.spilo_client_plan(h, k.text(operation), options, k.limit(toChange), out, k.error)
	})
	return plan, err
}
