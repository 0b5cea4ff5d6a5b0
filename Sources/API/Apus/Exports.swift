// Types of lower floors that a user of this module names, so that `import Apus` is all that an actor needs.
@_exported import struct AccessCore.AccessRequest
@_exported import struct AccessCore.AccessScopes
@_exported import struct AccessCore.Caller
@_exported import struct ApusIdentifiers.ActorKey
@_exported import struct ClientProtocol.ActorError
@_exported import struct SQLValues.DatabaseError
@_exported import struct SQLValues.SQL
@_exported import protocol SQLValues.SQLPerformer
@_exported import struct SQLValues.SQLRow
@_exported import enum SQLValues.SQLValue
@_exported import struct SQLValues.StatementResult
@_exported import enum ScheduleCore.MissedTimes
@_exported import enum ScheduleCore.OverlappingTimes
@_exported import struct TimeAndChance.Timestamp
@_exported import struct WorkflowCore.RetryPolicy
