// Re-exports the types from internal modules that appear in the client's public API.
@_exported import struct ApusBase.ActorAddress
@_exported import struct ApusBase.ActorKind
@_exported import struct ApusProtocol.ActorFilter
@_exported import enum ApusProtocol.ActorGrouping
@_exported import struct ApusProtocol.ActorSort
@_exported import struct ApusProtocol.AttributeCondition
@_exported import struct ApusProtocol.EventDelivery
@_exported import struct ApusProtocol.MessageOptions
@_exported import struct ApusProtocol.Payload
@_exported import struct ApusProtocol.RunStatus
@_exported import enum ApusProtocol.SearchTime
@_exported import struct ApusProtocol.Steering
@_exported import struct ApusProtocol.SteeringOutcome
@_exported import enum ApusTransport.ClientError
@_exported import enum ApusTransport.ConnectionStatus
