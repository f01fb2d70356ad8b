package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"
)

// A Role is the place of an agent's node in its cluster.
type Role string

// The roles of a node. A role of a later library is "unknown".
const (
	RoleNone          Role = "none"           // The server has not run yet, or the agent is ending.
	RoleReplica       Role = "replica"        // The node does not lead.
	RoleStandbyLeader Role = "standby_leader" // The node leads a cluster that takes no writes.
	RolePrimary       Role = "primary"        // The node leads, and its server was promoted.
)

var roles = map[C.int]Role{
	C.SPILO_ROLE_NONE:           RoleNone,
	C.SPILO_ROLE_REPLICA:        RoleReplica,
	C.SPILO_ROLE_STANDBY_LEADER: RoleStandbyLeader,
	C.SPILO_ROLE_PRIMARY:        RolePrimary,
}

// A Severity is the level of a log message.
type Severity string

// The levels. A level of a later library is "unknown".
const (
	LogDebug    Severity = "DEBUG"    // Only with `log.level: DEBUG`.
	LogInfo     Severity = "INFO"     // What the node does.
	LogWarning  Severity = "WARNING"  // A problem with which the node goes on.
	LogError    Severity = "ERROR"    // A step has failed, or the node needs an operator.
	LogCritical Severity = "CRITICAL" // The reason why the node ends.
)

var severities = map[C.int]Severity{
	C.SPILO_LOG_DEBUG:    LogDebug,
	C.SPILO_LOG_INFO:     LogInfo,
	C.SPILO_LOG_WARNING:  LogWarning,
	C.SPILO_LOG_ERROR:    LogError,
	C.SPILO_LOG_CRITICAL: LogCritical,
}

// AgentOptions are the options of AgentFromFile and AgentFromText. The callbacks come on threads of
// the library, and can call any method.
type AgentOptions struct {
	// User runs PostgreSQL. A process of root must name one, and must not call syscall.Setuid or
	// Setgid while the agent exists. Empty: the user of this process.
	User string
	// Keep names further variables that the processes of User inherit. "WALG_*" is a prefix.
	Keep []string
	// OnRole gets each change of the role, in order. The role can have changed again meanwhile.
	OnRole func(from, to Role)
	// OnLog gets each line of the log, instead of standard error. It can run beside the others.
	OnLog func(severity Severity, message string)
	// BeforeDemotion runs before this leader stops its server on purpose. It never delays fencing.
	BeforeDemotion func(reason string)
	// Patience is the longest wait for BeforeDemotion, at most a minute. Zero: five seconds.
	Patience time.Duration
}

// An Agent does what spilod does: it runs one PostgreSQL server, its guard and the REST interface.
// It runs from Start until Stop, Detach or Close. Do not change the process's environment meanwhile.
type Agent struct {
	service service[cAgent]
}

type cAgent = *C.spilo_agent

var agents = &kind[cAgent]{
	clone:  func(h cAgent, out *cAgent, e **C.char) C.int { return C.spilo_agent_clone(h, out, e) },
	cancel: func(h cAgent) { C.spilo_agent_cancel(h) },
	close:  func(h cAgent) { C.spilo_agent_close(h) },
}

// AgentFromFile reads a node's file or directory, and the variables PATRONI_* and SPILO_*. It starts
// nothing yet.
func AgentFromFile(path string, o AgentOptions) (*Agent, error) {
	return newAgent(o, func(out *cAgent, k *call) C.int {
		return C.spilo_agent_open_as(k.text(path), k.text(o.User), k.list(o.Keep), out, k.error)
	})
}

// AgentFromText takes the content of a node's file as YAML or JSON, and ignores those variables.
func AgentFromText(configuration string, o AgentOptions) (*Agent, error) {
	return newAgent(o, func(out *cAgent, k *call) C.int {
		user, keep := k.text(o.User), k.list(o.Keep)
		return C.spilo_agent_from_text_as(k.text(configuration), user, keep, out, k.error)
	})
}

func newAgent(o AgentOptions, open func(*cAgent, *call) C.int) (*Agent, error) {
	if o.Patience == 0 {
		o.Patience = 5 * time.Second
	}
	a := new(Agent)
	if err := a.service.open(agents, o, open); err != nil {
		return nil, err
	}
	err := a.service.now(func(h cAgent, k *call) (code C.int) {
		if o.OnLog != nil {
			code = C.spilo_agent_on_log(h, onLog, a.service.cell, k.error)
		}
		if o.BeforeDemotion != nil && code == C.SPILO_OK {
			patience := milliseconds(o.Patience)
			code = C.spilo_agent_before_demotion(h, onDemotion, a.service.cell, patience, k.error)
		}
		return code
	})
	if err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

// Start starts the node, and waits until the store has answered. The end of ctx ends only this wait.
func (a *Agent) Start(ctx context.Context) error {
	return a.service.change(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_start(h, onRole, a.service.cell, k.limit(forever), k.error)
	})
}

// Role is the latest role.
func (a *Agent) Role() Role {
	defer runtime.KeepAlive(a)
	return named(roles, C.spilo_agent_role(a.service.pointer))
}

// MayWrite is true if the server is a running primary, and all other members get false. No callback
// tells when the answer changes, so ask before each action.
func (a *Agent) MayWrite() bool {
	defer runtime.KeepAlive(a)
	return C.spilo_agent_may_write(a.service.pointer) != 0
}

// Token is the fencing token while the server is a running primary, else 0. A later leader has a
// higher one.
func (a *Agent) Token() uint64 {
	defer runtime.KeepAlive(a)
	return uint64(C.spilo_agent_token(a.service.pointer))
}

// WaitFor waits until the node has this role.
func (a *Agent) WaitFor(ctx context.Context, role Role) error {
	for number, name := range roles {
		if name == role {
			return a.service.call(ctx, func(h cAgent, k *call) C.int {
				return C.spilo_agent_wait_for(h, number, k.limit(forever), k.error)
			})
		}
	}
	return newError(ErrInvalidArgument, fmt.Sprintf("a node never has the role %q", role))
}

// Wait waits until the agent has ended. It returns the reason, unless it was told to end.
func (a *Agent) Wait(ctx context.Context) error {
	return a.service.call(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_wait(h, k.limit(forever), k.error)
	})
}

// Reload applies the agent's file or text again. A mistake changes nothing.
func (a *Agent) Reload(ctx context.Context) error {
	return a.service.change(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_reload(h, k.limit(toChange), k.error)
	})
}

// ReloadText applies a new text, which later reloads use, too. A mistake changes nothing.
func (a *Agent) ReloadText(ctx context.Context, configuration string) error {
	return a.service.change(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_reload_text(h, k.text(configuration), k.limit(toChange), k.error)
	})
}

// SetTags overrides tags of the configuration, and waits until the store has them. The value nil
// removes a tag. The map replaces that of the last call, so an empty one restores the configured
// tags. The tags survive a reload, but no restart: set them again before Start.
func (a *Agent) SetTags(ctx context.Context, tags map[string]any) error {
	return a.service.change(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_set_tags(h, k.json(tags), k.limit(toChange), k.error)
	})
}

// Stop hands the lock over, stops PostgreSQL unless the cluster is paused, and ends the agent. If
// ctx ends during the call, the stop goes on.
func (a *Agent) Stop(ctx context.Context) error {
	return a.service.change(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_stop(h, k.limit(forever), k.error)
	})
}

// Detach ends the agent, and leaves PostgreSQL, the guard and the lock for the next agent. Start that
// one before the lease expires. After ErrAmbiguous the detach goes on: call Wait. After any other
// failure the agent still runs.
func (a *Agent) Detach(ctx context.Context) error {
	return a.service.call(ctx, func(h cAgent, k *call) C.int {
		return C.spilo_agent_detach(h, k.limit(toChange), k.error)
	})
}

// Close does what Stop does, without a time limit, and frees the agent. After Detach it only frees.
// It waits for a running callback.
func (a *Agent) Close() error {
	err := a.service.close(func() error { return a.Stop(context.Background()) })
	if errors.Is(err, ErrConflict) { // detached
		return nil
	}
	return err
}
