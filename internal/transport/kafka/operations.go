package kafka

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// operationsOf lists the Kafka operations on each resource type, with the permission that they need.
var operationsOf = map[core.ResourceType]map[kmsg.ACLOperation]core.Operation{
	core.ResourceTopic: {
		kmsg.ACLOperationRead: core.OpRead, kmsg.ACLOperationWrite: core.OpWrite,
		kmsg.ACLOperationCreate: core.OpCreate, kmsg.ACLOperationDelete: core.OpDelete,
		kmsg.ACLOperationAlter: core.OpAlter, kmsg.ACLOperationAlterConfigs: core.OpAlterConfigs,
		kmsg.ACLOperationDescribe: core.OpDescribe, kmsg.ACLOperationDescribeConfigs: core.OpDescribeConfigs,
	},
	core.ResourceGroup: {
		kmsg.ACLOperationRead: core.OpRead, kmsg.ACLOperationDelete: core.OpDelete, kmsg.ACLOperationDescribe: core.OpDescribe,
		kmsg.ACLOperationAlterConfigs: core.OpAlterConfigs, kmsg.ACLOperationDescribeConfigs: core.OpDescribeConfigs,
	},
	core.ResourceCluster: {
		kmsg.ACLOperationCreate: core.OpCreate,
		kmsg.ACLOperationAlter:  core.OpAlter, kmsg.ACLOperationAlterConfigs: core.OpAlterConfigs,
		kmsg.ACLOperationDescribe: core.OpDescribe, kmsg.ACLOperationDescribeConfigs: core.OpDescribeConfigs,
	},
}

// permits reports whether the caller has op on a resource. Without authentication, it always does.
func (c *call) permits(op core.Operation, resource core.ResourceType, name string) bool {
	return c.cfg.Guard == nil || c.cfg.Guard.Authorizer.Permits(c.caller, op, resource, name)
}

// authorizedOperations returns the caller's permissions on a resource as a bit set (KIP-430).
func (c *call) authorizedOperations(resource core.ResourceType, name string) (bits int32) {
	for op, needs := range operationsOf[resource] {
		if c.permits(needs, resource, name) {
			bits |= 1 << op
		}
	}
	return bits
}
