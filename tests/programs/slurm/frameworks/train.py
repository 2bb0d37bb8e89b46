"""Adds up the ranks, counted from 1."""

import socket

import torch
from torch import distributed

distributed.init_process_group("gloo")
total = torch.tensor(distributed.get_rank() + 1)
distributed.all_reduce(total)
print(f"sum {total.item()} on {socket.gethostname()}")
distributed.destroy_process_group()
