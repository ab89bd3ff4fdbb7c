"""Generated gRPC messages and stubs, for watches and administration."""

from importlib import import_module

try:
    # The other modules import this one only for its side effect, which a lazy import lacks.
    import_module(".issuer_pb2", __name__)
except ModuleNotFoundError as error:
    error.add_note(f"{__name__} needs the extra `grpc`: see Install in the client's README")
    raise
