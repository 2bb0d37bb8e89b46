"""Trains until Lightning requeues the job, and then for one more step."""

import os
import time
from pathlib import Path

import lightning
import torch


class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(1, 1)

    def training_step(self, batch):
        return self.layer(batch).square().mean()

    def on_train_batch_start(self, *_):
        if "SLURM_RESTART_COUNT" in os.environ:
            ranks = f"{self.global_rank} of {self.trainer.world_size}"
            print(f"rank {ranks} resumes at step {self.global_step}")
            self.trainer.should_stop = True
        elif self.global_step == 3:  # Both ranks are here, between collectives, at the signal.
            self.trainer.strategy.barrier()
            Path("training").touch()
            while not self.trainer.received_sigterm:
                time.sleep(0.1)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=0.01)


trainer = lightning.Trainer(
    accelerator="cpu", num_nodes=2, strategy="ddp", max_epochs=9, enable_progress_bar=False
)
trainer.fit(Model(), torch.utils.data.DataLoader(torch.ones(100, 1)))
