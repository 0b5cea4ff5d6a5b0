@_exported import ApusExecutor
@_exported import ApusRuntime
@_exported import ApusTesting
