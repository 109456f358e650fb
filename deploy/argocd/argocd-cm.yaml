# Health checks for Argo CD, to merge into its ConfigMap: docs/guides/kubernetes.md
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.fleet.nationtech.io_AgentRelease: &health |
    local function health(status, message)
      return { status = status, message = message }
    end
    if obj.status == nil or obj.status.observedGeneration ~= obj.metadata.generation then
      return health("Progressing", "the operator has not processed this spec yet")
    end

    local conditions = {}
    for _, condition in ipairs(obj.status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function is(type, status)
      return conditions[type] ~= nil and conditions[type].status == status
    end

    if is("Stalled", "True") then
      return health("Degraded", conditions.Stalled.message)
    end
    -- A run that ended under an earlier operator has no Stalled.
    if is("Complete", "False") then
      return health("Degraded", conditions.Complete.message)
    end
    -- Unlike Helm, Argo CD looks again, so it can show a failure that the devices may still overcome.
    if obj.kind == "FleetDeployment" and is("Degraded", "True") then
      return health("Degraded", obj.status.lastError or conditions.Degraded.message)
    end
    local spec = obj.spec or {}
    if spec.suspend or (spec.paused and is("Ready", "False")) then
      return health("Suspended", spec.suspend and "the schedule is suspended" or "the rollout is paused")
    end
    for _, wait in ipairs({ { "Held", "True" }, { "Reconciling", "True" }, { "Ready", "False" } }) do
      if is(wait[1], wait[2]) then
        return health("Progressing", conditions[wait[1]].message)
      end
    end
    local summary = conditions.Ready or conditions.Reconciling or conditions.Complete
    return health("Healthy", summary and summary.message or "")
  resource.customizations.health.fleet.nationtech.io_Device: *health
  resource.customizations.health.fleet.nationtech.io_FleetDeployment: *health
  resource.customizations.health.fleet.nationtech.io_TaskRun: *health
  resource.customizations.health.fleet.nationtech.io_TaskSchedule: *health
