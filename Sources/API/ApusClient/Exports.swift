@_exported import struct ClientProtocol.ActorFilter
@_exported import enum ClientProtocol.ActorGrouping
@_exported import struct ClientProtocol.ActorSort
@_exported import struct ClientProtocol.AttributeCondition
@_exported import enum ClientProtocol.SearchTime
@_exported import struct ClientProtocol.Steering
@_exported import struct ClientProtocol.SteeringOutcome
// What users of clients name, though it is a core's.
@_exported import enum ClientRouting.ClientError
@_exported import enum ClientRouting.ConnectionStatus
