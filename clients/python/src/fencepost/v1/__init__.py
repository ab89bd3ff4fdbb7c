"""Generated gRPC messages and stubs, for watches and administration."""

from importlib import import_module

# The other modules import this one only for its side effect, which a lazy import lacks.
import_module(".issuer_pb2", __name__)
