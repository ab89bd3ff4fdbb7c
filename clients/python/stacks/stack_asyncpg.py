"""The scenario's application with a pool of asyncpg."""

import asyncio
from contextlib import asynccontextmanager

import asyncpg
from interpreter import URL, aserve

from fencepost.guard.asyncpg import araise_mark, fenced


class Stack:
    def __init__(self, pool):
        # The pool, or the connection of the open block.
        self.db = pool

    @asynccontextmanager
    async def using(self, block):
        outer = self.db
        try:
            async with block as self.db:
                yield
        finally:
            self.db = outer

    @asynccontextmanager
    async def begin(self):
        async with self.using(self.db.acquire()), self.db.transaction():
            yield

    def savepoint(self):
        return self.db.transaction()

    def fenced(self, fences):
        return self.using(fenced(self.db, fences))

    async def raise_mark(self, fences):
        await araise_mark(self.db, fences)

    async def read(self):
        return await self.db.fetchval("SELECT balance FROM accounts WHERE id = 1")

    async def write(self, balance, entry):
        await self.db.execute("UPDATE accounts SET balance = $1 WHERE id = 1", balance)
        await self.db.execute("INSERT INTO entries VALUES ($1)", entry)

    async def add_one(self):
        await self.db.execute(
            "UPDATE accounts SET balance = $1 WHERE id = 1", await self.read() + 1
        )


async def main():
    async with asyncpg.create_pool(URL.geturl(), min_size=1, max_size=1) as pool:
        await aserve(Stack(pool), "hidden-savepoints")


asyncio.run(main())
