"""Generated gRPC messages and stubs, for watches and administration."""
