package tests

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"spilo"
)

type cluster struct {
	*spilo.Client
	agent            *spilo.Agent
	text             string
	roles, demotions chan string
}

// go_test.sh runs the node n1, and has written the file of n2.
func TestCluster(t *testing.T) {
	work := os.Getenv("WORK")
	if work == "" {
		t.Skip("go_test.sh runs this test")
	}
	c := cluster{
		Client:    must(spilo.ClientFromFile(work+"/n1.yml", "")),
		text:      string(must(os.ReadFile(work + "/n2.yml"))),
		roles:     make(chan string, 100),
		demotions: make(chan string, 100),
	}
	log := must(os.OpenFile(work+"/n2.log", os.O_WRONLY|os.O_APPEND, 0))
	c.agent = must(spilo.AgentFromText(c.text+"tags: {zone: zürich, empty: ''}\n", spilo.AgentOptions{
		OnLog:          func(level spilo.Severity, line string) { fmt.Fprintln(log, level, line) },
		OnRole:         func(from, to spilo.Role) { c.roles <- fmt.Sprint(from, ">", to) },
		BeforeDemotion: func(reason string) { c.demotions <- reason },
	}))
	defer c.agent.Close()
	ok(t, c.agent.Start(patient(t)))
	ok(t, c.agent.WaitFor(patient(t), spilo.RoleReplica))

	for _, step := range []func(*testing.T, context.Context){
		c.show, c.waitAndPlan, c.configure, c.schedule, c.refuse, c.interruptASwitchover,
		c.showThePast, c.restart,
	} {
		step(t, patient(t))
	}
	ok(t, c.agent.Close())
	equal(t, len(c.demotions), 1)
	equal(t, c.agent.Role(), spilo.RoleNone)
}

func (c cluster) untilStreaming(t *testing.T, leader string) spilo.State {
	t.Helper()
	ctx, cancel := context.WithCancel(patient(t))
	defer cancel()
	for change := range must(c.Watch(ctx)) {
		state := change.State
		if state.Leader == nil || state.Leader.Name != leader || state.Leader.State != "running" {
			continue
		}
		for _, member := range state.Members {
			if member.State == "streaming" && member.Timeline == state.Leader.Timeline {
				return state
			}
		}
	}
	t.Fatal("no replica streams from", leader)
	return spilo.State{}
}

func (c cluster) show(t *testing.T, ctx context.Context) {
	state := c.untilStreaming(t, "n1")
	n1, n2 := state.Members[0], state.Members[1]
	equal(t, []any{n1.Name, n1.Role, n1.Lag}, []any{"n1", spilo.MemberLeader, int64(-1)})
	equal(t, []any{n2.Role, n2.Timeline}, []any{spilo.MemberReplica, int64(1)})
	equal(t, strings.Contains(c.text, fmt.Sprintf("listen: %s:%d", n2.Host, n2.Port)), true)
	equal(t, n2.Tags, map[string]string{"zone": "zürich", "empty": ""})
	equal(t, []any{c.agent.MayWrite(), c.agent.Token()}, []any{false, uint64(0)})
	until(t, func() bool {
		s := must(c.agent.Status())
		return s.Server == spilo.ServerRunning && s.Streaming && s.StoreAnswers && s.Leader == "n1" &&
			s.Role == spilo.RoleReplica && s.Lag == 0 && s.Rule != ""
	})

	equal(t, must(must(c.ForCluster(spilo.AnyCluster)).Clusters(ctx)), []string{c.Cluster()})
	until(t, func() bool { return must(c.Versions(ctx))[1].Libspilo == spilo.LibraryVersion() })
	equal(t, len(must(c.Risks(ctx, "n2")).Slots), 0)
	finding := must(c.Doctor(ctx))[0]
	equal(t, finding.Level == spilo.FindingProblem && finding.Code != "", true)
	must(c.Sessions(ctx))
}

func (c cluster) waitAndPlan(t *testing.T, ctx context.Context) {
	equal(t, must(c.Wait(ctx, spilo.WaitOptions{Members: 2})).Leader.Name, "n1")
	must(c.Wait(ctx, spilo.WaitOptions{Member: "n2", State: "streaming"}))
	lastStep := func(plan spilo.Plan, err error) string {
		ok(t, err)
		last := plan.Steps[len(plan.Steps)-1]
		return last.Action + " " + last.Member
	}
	equal(t, lastStep(c.PlanSwitchover(ctx, "n2", spilo.SwitchoverOptions{})), "switchover n2")
	equal(t, lastStep(c.PlanFailover(ctx, "n2", spilo.FailoverOptions{})), "failover n2")
	equal(t, lastStep(c.PlanRollingRestart(ctx, spilo.RollingRestartOptions{})), "switchover n2")
	equal(t, must(c.PlanRestart(ctx, "n1", spilo.RestartOptions{})).Risks[0].Kind, "outage")
}

func (c cluster) configure(t *testing.T, ctx context.Context) {
	before := must(c.Config(ctx))
	must(must(c.WithReason("a test")).PatchConfig(ctx, map[string]any{"ttl": 40}))
	equal[any](t, must(c.Config(ctx))["ttl"], json.Number("40"))
	until(t, func() bool {
		for _, e := range must(c.Events(ctx)) {
			if e.What == "ttl" && e.NewValue == "40" && time.Since(e.Time) < time.Hour {
				return true
			}
		}
		return false
	})
	must(c.ReplaceConfig(ctx, before))
	equal(t, must(c.Config(ctx)), before)

	ok(t, c.Pause(ctx))
	equal(t, must(c.State(ctx)).Paused, true)
	ok(t, c.Resume(ctx))

	ok(t, c.agent.ReloadText(ctx, c.text+"tags: {zone: bern}\n"))
	ok(t, c.agent.Reload(ctx))
	ok(t, c.agent.SetTags(ctx, map[string]any{"rack": 7}))
	equal(t, must(c.State(ctx)).Member("n2").Tags, map[string]string{"zone": "bern", "rack": "7"})
}

func (c cluster) schedule(t *testing.T, ctx context.Context) {
	at := time.Unix(time.Now().Unix()+86400, 0)
	ok(t, c.ScheduleSwitchover(ctx, at, "n2", spilo.ScheduleOptions{Leader: "n1"}))
	equal(t, must(c.State(ctx)).ScheduledSwitchover, &spilo.ScheduledSwitchover{At: at, Candidate: "n2"})
	ok(t, c.FlushSwitchover(ctx))

	ok(t, c.ScheduleRestart(ctx, at, "n2", spilo.RestartOptions{}))
	until(t, func() bool { return must(c.State(ctx)).Member("n2").ScheduledRestart.Equal(at) })
	ok(t, c.FlushRestart(ctx, "n2"))
}

func (c cluster) refuse(t *testing.T, ctx context.Context) {
	is(t, c.Reload(ctx, "n9"), spilo.ErrNotFound, spilo.ErrNoMember)
	is(t, only(c.Switchover(ctx, "n1", spilo.SwitchoverOptions{})), spilo.ErrAlreadyLeader)
	is(t, only(c.Switchover(ctx, "", spilo.SwitchoverOptions{Leader: "n2"})), spilo.ErrLeaderMismatch)
	is(t, c.Restart(ctx, "n2", spilo.RestartOptions{IfPending: true}), spilo.ErrConditionUnmet)
	both := spilo.WorkOptions{Terminate: true, NoTerminate: true}
	is(t, c.Restart(ctx, "n2", spilo.RestartOptions{Work: both}), spilo.ErrInvalidArgument)
	is(t, c.Remove(ctx, ""), spilo.ErrConflict)
}

func (c cluster) interruptASwitchover(t *testing.T, ctx context.Context) {
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := c.Switchover(short, "n2", spilo.SwitchoverOptions{OnPhase: func(spilo.Phase) { cancel() }})
	if err != nil { // the handover can be faster than the cancellation
		is(t, err, spilo.ErrAmbiguous, context.Canceled)
		equal(t, spilo.MayHaveChanged(err), true)
	}
	c.untilStreaming(t, "n2")
	until(t, func() bool { return c.agent.MayWrite() && c.agent.Token() != 0 })
	equal(t, []string{next(t, c.roles), next(t, c.roles)}, []string{"none>replica", "replica>primary"})
}

func (c cluster) showThePast(t *testing.T, ctx context.Context) {
	until(t, func() bool {
		history := must(c.History(ctx))
		return len(history) == 1 && history[0].NewLeader == "n2"
	})
	why := must(c.Why(ctx))
	equal(t, why.Current[1].Member, "n2")
	must(json.Marshal(why))
}

func (c cluster) restart(t *testing.T, ctx context.Context) {
	func() {
		defer func() { equal[any](t, recover(), "of OnPhase") }()
		fail := func(spilo.Phase) { panic("of OnPhase") }
		ok(t, c.Restart(ctx, "n1", spilo.RestartOptions{OnPhase: fail}))
	}()
	var phases []string
	note := func(phase spilo.Phase) { phases = append(phases, phase.Name) }
	ok(t, c.Reinit(ctx, "n1", spilo.ReinitOptions{Force: true, OnPhase: note}))
	equal(t, phases[0], "requested")
	c.untilStreaming(t, "n2")
}
