"""How `put_many` splits its values."""

from types import SimpleNamespace

from zlayer_native.library.values.bound_values import BoundValues
from zlayer_native.library.values.kv import KV


async def test_large_values_are_not_all_in_flight_at_once():
    bytes_in_flight = []

    async def put_values(pairs):
        bytes_in_flight.append(sum(len(value) for _, value in pairs))
        return [len(bytes_in_flight)] * len(pairs)

    values = KV(SimpleNamespace(put_values=put_values), SimpleNamespace(bound_values=BoundValues()))
    contents = dict.fromkeys(map(str, range(200)), bytes(512 << 10))
    assert (await values.put_many(contents, if_held=False)).keys() == contents.keys()
    assert sum(bytes_in_flight) == 100 << 20
    assert max(bytes_in_flight) <= 1 << 20
